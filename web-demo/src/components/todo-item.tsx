import { memo, useRef } from "react";
import type { Doc } from "driftwood-sync";
import { isRepeatedClick, passFocusFrom } from "../focus";
import { removeTodo } from "../note";
import type { TodoEntry } from "../note";
import { useSharedField } from "../shared-field";
import { Icon } from "./icon";
import { TitleHint } from "./title-hint";

/** One to-do: a box to check, and its words, edited in place. Emptied, it goes away. */
export const TodoItem = memo(function TodoItem({ doc, todo }: { doc: Doc; todo: TodoEntry }) {
  const { handle, text, done, key } = todo;
  const field = useSharedField(doc, handle, "text", key);
  const removed = useRef(false);
  const name = text || "empty to-do";

  const remove = (): void => {
    if (removed.current) return;
    removed.current = true;
    passFocusFrom(field.ref.current!.parentElement!);
    removeTodo(doc.list("todos"), handle);
  };
  return (
    <li className="todo" data-done={done}>
      <input type="checkbox" aria-label={name} checked={done} onChange={(event) => handle.set("done", event.target.checked)} />
      <textarea
        {...field}
        className="words"
        dir="auto"
        rows={1}
        aria-label={`Edit ${name}`}
        onBlur={(event) => {
          if (event.currentTarget.value.trim() === "") remove();
        }}
        onKeyDown={(event) => {
          if (event.key === "Enter" && !event.nativeEvent.isComposing) {
            event.preventDefault();
            event.currentTarget.blur();
          } else if (event.key === "Backspace" && event.currentTarget.value === "") {
            event.preventDefault();
            // Held down it would go on through the whole list.
            if (!event.repeat) remove();
          }
        }}
      />
      <button type="button" className="button bare square" aria-label={`Delete ${name}`} onClick={(event) => isRepeatedClick(event) || remove()}>
        <Icon name="close" />
      </button>
      <TitleHint doc={doc} todo={todo} />
    </li>
  );
});
