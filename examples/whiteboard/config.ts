export const PORT = Number(process.env["PORT"] ?? 4480);
export const RELAY_ADDRESS = `127.0.0.1:${process.env["RELAY_PORT"] ?? 4481}`;
