/** Whether a document name or a prefix is reserved for encrypted documents. */
export const isReserved = (name: string): boolean => name.includes(".e2ee/");

/** The name of the document that holds a document's suggestions. */
export const companionOf = (name: string): string => `suggestions/${name}`;
