import { useState } from "react";
import type { ReactNode } from "react";
import { flushSync } from "react-dom";
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { Icon } from "../components/icon";
import { fractionDown, useDrag } from "../drag";
import { leaveFocusToPane } from "../focus";
import { addCard, addColumn, columnsOf, moveCard, removeItem } from "./board";
import type { Column, Item, Slot } from "./board";
import { Card } from "./card";
import { AddField, ItemText } from "./fields";

/** Columns of cards that move by dragging, with the arrow keys, or with buttons. */
export function BoardView({ doc }: { doc: Doc }): ReactNode {
  useSnapshot(doc);
  const columns = columnsOf(doc);
  const drag = useDrag(slotForPointer, (key, slot) => moveCard(doc, key, slot));
  const [announcement, setAnnouncement] = useState("");

  const step = (card: Item, columnsRight: number, rowsDown: number): void => {
    const from = columns.findIndex(({ cards }) => cards.includes(card));
    const column = columns[from + columnsRight];
    if (!column) return;
    const others = column.cards.filter((other) => other !== card);
    const row = Math.max(0, Math.min(others.length, columns[from]!.cards.indexOf(card) + rowsDown));
    flushSync(() => moveCard(doc, card.key, { column: column.id, before: others[row]?.key }));
    // In another column, the card is a new element.
    document.querySelector<HTMLElement>(`[data-item="${card.key}"] .grip`)?.focus();
    setAnnouncement(`${card.text}: position ${row + 1} in ${column.text}`);
  };
  return (
    <div className="board">
      <div className="columns" {...drag.handlers}>
        {columns.map((column, index) => (
          <section
            key={column.key}
            className="column"
            aria-label={column.text || "Unnamed column"}
            data-column={column.id}
          >
            <ColumnHeader doc={doc} column={column} isFirst={index === 0} />
            <ul
              tabIndex={-1}
              data-drop={drag.target?.column === column.id && drag.target.before === undefined ? "after" : undefined}
            >
              {column.cards.map((card) => (
                <Card
                  key={card.key}
                  doc={doc}
                  card={card}
                  isDropTarget={drag.target?.before === card.key}
                  onStep={step}
                />
              ))}
            </ul>
            <AddField label="Add a card" onAdd={(text) => addCard(doc, column.id, text)} />
          </section>
        ))}
      </div>
      <footer>
        <AddField label="Add a column" onAdd={(text) => addColumn(doc, text)} />
        <p id="board-help">
          <span className="with-keys">Drag a card, or focus its handle and press the arrow keys.</span>
          <span className="with-touch">Tap a card’s handle to move it.</span>
        </p>
      </footer>
      <p className="unseen" aria-live="polite">
        {announcement}
      </p>
    </div>
  );
}

/** The first column cannot be deleted, so that every card always has a column to show in. */
function ColumnHeader({ doc, column, isFirst }: { doc: Doc; column: Column; isFirst: boolean }): ReactNode {
  return (
    <header>
      <ItemText doc={doc} item={column} label="Column name" />
      {isFirst || column.cards.length > 0 ? (
        <span className="count">{column.cards.length}</span>
      ) : (
        <button
          type="button"
          className="button bare square"
          aria-label={`Delete column ${column.text}`}
          onClick={({ currentTarget }) => {
            leaveFocusToPane(currentTarget);
            removeItem(doc.list("columns"), column.key);
          }}
        >
          <Icon name="close" />
        </button>
      )}
    </header>
  );
}

function slotForPointer(_key: string, over: Element, y: number): Slot | null {
  const column = over.closest<HTMLElement>("[data-column]");
  if (!column) return null;
  const next = [...column.querySelectorAll<HTMLElement>("[data-item]")].find((card) => fractionDown(card, y) < 0.5);
  return { column: column.dataset["column"]!, before: next?.dataset["item"] };
}
