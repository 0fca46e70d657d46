/** The `summarize` option of each workspace. A collection uses it to tell whether a record would have a row. */
export const summarizers = new WeakMap<object, ((content: never, name: string) => unknown) | undefined>();
