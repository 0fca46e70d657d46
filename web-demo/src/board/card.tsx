import { useState } from "react";
import type { KeyboardEvent, MouseEvent, ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { Icon } from "../components/icon";
import { passFocusFrom } from "../focus";
import { removeItem } from "./board";
import type { Item } from "./board";
import { ItemText } from "./fields";

const DIRECTIONS = [
  { name: "left", key: "ArrowLeft", right: -1, down: 0 },
  { name: "up", key: "ArrowUp", right: 0, down: -1 },
  { name: "down", key: "ArrowDown", right: 0, down: 1 },
  { name: "right", key: "ArrowRight", right: 1, down: 0 },
] as const;

interface Props {
  doc: Doc;
  card: Item;
  isDropTarget: boolean;
  onStep: (card: Item, columnsRight: number, rowsDown: number) => void;
}

/** A card. Its handle takes the arrow keys, and a tap on it shows the same moves as buttons. */
export function Card({ doc, card, isDropTarget, onStep }: Props): ReactNode {
  const [showsMoves, setShowsMoves] = useState(false);
  // While the text has the focus, dragging selects text instead of moving the card.
  const [isEditing, setIsEditing] = useState(false);

  const onKeyDown = (event: KeyboardEvent): void => {
    const direction = DIRECTIONS.find(({ key }) => key === event.key);
    if (!direction) return;
    event.preventDefault();
    onStep(card, direction.right, direction.down);
  };
  const remove = ({ currentTarget }: MouseEvent): void => {
    passFocusFrom(currentTarget.parentElement!);
    removeItem(doc.list("cards"), card.key);
  };
  return (
    <li className="card" draggable={!isEditing} data-item={card.key} data-drop={isDropTarget ? "before" : undefined}>
      <button
        type="button"
        className="button bare square grip"
        aria-label={`Move ${card.text}`}
        aria-describedby="board-help"
        aria-expanded={showsMoves}
        onClick={() => setShowsMoves(!showsMoves)}
        onKeyDown={onKeyDown}
      >
        <Icon name="grip" />
      </button>
      <label data-text={card.text} onFocus={() => setIsEditing(true)} onBlur={() => setIsEditing(false)}>
        <ItemText doc={doc} item={card} label="Card text" />
      </label>
      <button type="button" className="button bare square remove" aria-label={`Delete ${card.text}`} onClick={remove}>
        <Icon name="close" />
      </button>
      {showsMoves && (
        <div className="moves">
          {DIRECTIONS.map(({ name, right, down }) => (
            <button
              key={name}
              type="button"
              className="button"
              aria-label={`Move ${name}`}
              onClick={() => onStep(card, right, down)}
            >
              <Icon name={name === "left" ? "back" : name} />
            </button>
          ))}
        </div>
      )}
    </li>
  );
}
