import { memo } from "react";
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { useDraft } from "../hooks";
import { addTodo, todosOf } from "../note";
import { TodoItem } from "./todo-item";

/** The to-do list. Each to-do is a map, so that one person can reword what another one checks. */
export const TodoList = memo(function TodoList({ doc }: { doc: Doc }) {
  const list = doc.list("todos");
  useSnapshot(list);
  const todos = todosOf(list);
  const [draft, setDraft] = useDraft(doc, "to-do");
  const done = todos.filter((todo) => todo.done).length;

  const add = (): void => {
    if (draft.trim() !== "") addTodo(doc, draft.trim());
    setDraft("");
  };
  return (
    <section aria-label="To do">
      <div className="section-head">
        <h2 className="heading">To do</h2>
        {todos.length > 0 && (
          <span className="count">
            {done} of {todos.length} done
          </span>
        )}
      </div>
      <ul tabIndex={-1}>
        {todos.map((todo) => (
          <TodoItem key={todo.key} doc={doc} todo={todo} />
        ))}
      </ul>
      <input
        className="field todo-new"
        dir="auto"
        aria-label="Add a to-do"
        placeholder="Add a to-do"
        value={draft}
        onChange={(event) => setDraft(event.target.value)}
        enterKeyHint="enter"
        onKeyDown={(event) => {
          if (event.key === "Enter" && !event.nativeEvent.isComposing) add();
        }}
      />
    </section>
  );
});
