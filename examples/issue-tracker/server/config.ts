export const PORT = Number(process.env["PORT"] ?? 4470);
export const APP_URL = `http://127.0.0.1:${PORT}`;
export const RELAY_ADDRESS = `127.0.0.1:${process.env["RELAY_PORT"] ?? 4471}`;
export const RELAY_URL = `ws://${RELAY_ADDRESS}`;

/** The folder for the signing key, the shares and the relay's documents. */
export const DATA = "data";
