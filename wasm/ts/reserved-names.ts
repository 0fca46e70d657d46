/** Whether a document name or a prefix is reserved for encrypted documents. */
export const isReserved = (name: string): boolean => name.includes(".e2ee/");
