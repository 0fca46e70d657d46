import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { openingTrouble } from "../words";
import { Network } from "./network";
import { Playground } from "./playground";
import "../styles/base.css";
import "./playground.css";

const root = createRoot(document.getElementById("root")!);

Network.open().then(
  (network) =>
    root.render(
      <StrictMode>
        <Playground network={network} />
      </StrictMode>,
    ),
  (error: unknown) => {
    const { title, advice } = openingTrouble(error);
    root.render(
      <p className="message" role="alert">
        {title}. {advice}
      </p>,
    );
  },
);
