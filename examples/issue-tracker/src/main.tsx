// These imports come first, because they run while `store.ts` waits for the workspace. A newer service worker can take over meanwhile.
import "./updates.ts";
import { showApp } from "./first-render.tsx";
import { type ReactNode, StrictMode, useState } from "react";
import { flushSync } from "react-dom";
import { Board } from "./board.tsx";
import { ErrorToast } from "./errors.tsx";
import { Header } from "./header.tsx";
import { IssuePanel } from "./issue-panel.tsx";
import { Refusals } from "./refusals.tsx";
import { UpdateNotice } from "./update-notice.tsx";

function App(): ReactNode {
  const [openId, setOpenId] = useState<string>();
  /** Returns the focus to the board, which a narrow window shows only after the panel has closed. */
  function close(focusId: string): void {
    flushSync(() => setOpenId(undefined));
    document.getElementById(focusId)?.focus();
  }
  return (
    <>
      <Header />
      <UpdateNotice />
      <Refusals />
      <main>
        <Board openId={openId} onOpen={setOpenId} />
        {openId && <IssuePanel key={openId} id={openId} onClose={close} />}
      </main>
      <ErrorToast />
    </>
  );
}

showApp(
  <StrictMode>
    <App />
  </StrictMode>,
);
