// Prints the results of node:test in the format of ./test.

export default async function* report(events) {
  for await (const { type, data } of events) {
    if (type === "test:pass") yield `ok console: ${data.name}\n`;
    if (type === "test:fail")
      yield `FAIL console: ${data.name}: ${data.details.error.cause?.stack ?? data.details.error}\n`;
    if (type === "test:stdout" || type === "test:stderr") yield data.message;
  }
}
