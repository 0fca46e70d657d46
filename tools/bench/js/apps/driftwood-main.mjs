/** What the apps use of the package's main entry. The bundler drops the rest. */
export { open, workspace } from "driftwood-sync";
