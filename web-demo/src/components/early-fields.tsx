/** The disabled fields of a note whose document is not open yet. They have the layout of the live ones, so that nothing moves. */
import type { ReactNode } from "react";
import { asRows, asString, previewOf } from "../content";
import type { Content } from "../content";
import { Icon } from "./icon";

export function EarlyHead({ content }: { content: Content }): ReactNode {
  const { title, tags } = previewOf(content);
  return (
    <>
      <h1 id="note-name" className="unseen">
        {title || "Untitled"}
      </h1>
      <textarea
        className="title"
        dir="auto"
        rows={1}
        aria-label="Title"
        placeholder="Untitled"
        value={title}
        disabled
      />
      <ul className="tags" aria-label="Tags">
        {tags.map((tag) => (
          <li key={tag} className="tag">
            <bdi>{tag}</bdi>
            <button type="button" aria-label={`Remove tag ${tag}`} disabled>
              <Icon name="close" />
            </button>
          </li>
        ))}
        <li>
          <input className="tag-new" aria-label="Add a tag" placeholder="Add a tag" disabled />
        </li>
      </ul>
    </>
  );
}

export function EarlySide({ content }: { content: Content }): ReactNode {
  const todos = asRows(content["todos"]).filter(({ text }) => typeof text === "string");
  const likes = Number(content["likes"] ?? 0);
  return (
    <>
      <section aria-label="To do">
        <div className="section-head">
          <h2 className="heading">To do</h2>
          {todos.length > 0 && (
            <span className="count">
              {todos.filter(({ done }) => done === true).length} of {todos.length} done
            </span>
          )}
        </div>
        <ul>
          {todos.map(({ text, done }, index) => (
            <li key={index} className="todo" data-done={done === true}>
              <input type="checkbox" aria-label={asString(text)} checked={done === true} disabled />
              <textarea
                className="words"
                dir="auto"
                rows={1}
                aria-label={`Edit ${asString(text)}`}
                value={asString(text)}
                disabled
              />
              <button type="button" className="button bare square" aria-label={`Delete ${asString(text)}`} disabled>
                <Icon name="close" />
              </button>
            </li>
          ))}
        </ul>
        <input className="field todo-new" aria-label="Add a to-do" placeholder="Add a to-do" disabled />
      </section>
      <section className="likes" aria-label="Likes">
        <button type="button" className={likes > 0 ? "button some" : "button"} disabled>
          <Icon name="heart" />
          {likes > 0 ? `${likes.toLocaleString()} ${likes === 1 ? "like" : "likes"}` : "Like this note"}
        </button>
      </section>
    </>
  );
}
