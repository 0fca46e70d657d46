/** Stores the files of image elements as attachments, and loads those that other users added. */
import { getDataURL } from "@excalidraw/excalidraw";
import type { FileId } from "@excalidraw/excalidraw/element/types";
import type { BinaryFileData, ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import type { AttachmentRef, Unsubscribe } from "driftwood-sync";
import "driftwood-sync/attachments";
import type { BoardDoc } from "./model.ts";

export function bindPictures(
  doc: BoardDoc,
  api: ExcalidrawImperativeAPI,
  onError: (error: Error) => void,
): Unsubscribe {
  const pictures = doc.map("pictures");
  const started = new Set<FileId>();

  /** `attach` resolves once the file is on this device, also offline. The upload follows in the background. */
  async function store({ id, dataURL }: BinaryFileData): Promise<void> {
    const blob = await (await fetch(dataURL)).blob();
    pictures.set(id, await doc.attach(blob));
  }

  /** Excalidraw shows a placeholder until the file is here. It draws files only as images, so an SVG cannot run scripts. */
  async function load(id: FileId, ref: AttachmentRef): Promise<void> {
    const dataURL = await getDataURL(new Blob([await doc.attachment(ref)], { type: ref.type }));
    api.addFiles([{ id, dataURL, mimeType: ref.type as BinaryFileData["mimeType"], created: Date.now() }]);
  }

  function transfer(): void {
    for (const element of api.getSceneElements()) {
      if (element.type !== "image" || !element.fileId || started.has(element.fileId)) continue;
      const file = api.getFiles()[element.fileId];
      const ref = pictures.get<AttachmentRef>(element.fileId);
      if (file && !ref) store(file).catch(onError);
      if (ref && !file) load(element.fileId, ref).catch(onError);
      // Another user's shape can arrive before its reference.
      if (file || ref) started.add(element.fileId);
    }
  }

  const stopWatchingScene = api.onChange(transfer);
  const stopWatchingReferences = pictures.observe(transfer);
  return () => {
    stopWatchingScene();
    stopWatchingReferences();
  };
}
