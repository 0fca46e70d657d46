/** Whether a document name or a prefix is reserved for encrypted documents. */
export const isReserved = (name: string): boolean => name.includes(".e2ee/");

/** The name of the document that holds a document's suggestions. */
export const companionOf = (name: string): string => `suggestions/${name}`;

/** Whether a name is that of a companion whose document belongs to the workspace with a prefix. */
export const isCompanionIn = (prefix: string, name: string): boolean => name.startsWith(companionOf(prefix));

/** Whether removing a document from the device, or without a name all of them, removes `other`. */
export const isRemovedWith = (name: string | undefined, other: string): boolean =>
  name === undefined || other === name || other === companionOf(name);
