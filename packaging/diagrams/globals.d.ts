// Defined by mdBook.
declare const path_to_root: string;

// The part of Mermaid that diagrams.js uses.
declare const mermaid: {
  initialize(options: object): void;
  render(id: string, source: string): Promise<{ svg: string }>;
};
