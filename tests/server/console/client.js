// Just enough of a ZooKeeper client to fill a tree, hold ephemerals and watches, and write behind the console's back.

import { createHash } from "node:crypto";
import { connect } from "node:net";

export const [READ, ALL] = [1, 31];
export const anyone = (perms) => [perms, "world", "anyone"];
export const digest = (user) => `${user}:${createHash("sha1").update(`${user}:${user}-password`).digest("base64")}`;
export const only = (user, perms = ALL) => [perms, "digest", digest(user)];

/** Jute: a number is an int, a string or Buffer has a length, and an array is a record. */
function encode(value) {
  if (Array.isArray(value)) return Buffer.concat(value.map(encode));
  if (typeof value === "boolean") return Buffer.of(Number(value));
  if (typeof value !== "number") return Buffer.concat([encode(Buffer.byteLength(value)), Buffer.from(value)]);
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

export async function openClient(server, user) {
  const socket = connect({ host: "127.0.0.1", port: server.port, noDelay: true });
  const waiting = [];
  let input = Buffer.alloc(0);
  socket.on("data", (bytes) => {
    input = Buffer.concat([input, bytes]);
    while (input.length >= 4 && input.length >= 4 + input.readInt32BE()) {
      const frame = input.subarray(4, 4 + input.readInt32BE());
      input = input.subarray(4 + frame.length);
      const isEvent = frame.readInt32BE() === -1;
      if (!isEvent) waiting.shift().resolve(frame);
    }
  });
  const abandon = () => waiting.splice(0).forEach(({ reject }) => reject(new Error("the connection was closed")));
  socket.on("error", abandon).on("close", abandon);
  const exchange = (record) =>
    new Promise((resolve, reject) => {
      waiting.push({ resolve, reject });
      socket.write(encode(encode(record)), (error) => error && abandon());
    });
  let xid = 0;
  async function call(op, ...fields) {
    const response = await exchange([{ 11: -2, 100: -4 }[op] ?? ++xid, op, fields]);
    if (response.readInt32BE(12)) throw new Error(`error ${response.readInt32BE(12)} for ${fields[0]}`);
    return response.subarray(16);
  }
  const session = (await exchange([0, [0, 0], 40_000, [0, 0], Buffer.alloc(16)])).readBigUInt64BE(8);
  setInterval(() => call(11).catch(() => {}), 5000).unref();
  if (user) await call(100, 0, "digest", `${user}:${user}-password`);
  return {
    session: `0x${session.toString(16)}`,
    address: `127.0.0.1:${socket.localPort}`,
    create: (path, data = "", acl = [anyone(ALL)]) => call(1, path, data, acl.length, acl, 0),
    createEphemeral: (path, data = "") => call(1, path, data, 1, anyone(ALL), 1),
    delete: (path) => call(2, path, -1),
    get: (path) => call(4, path, false).then((body) => body.subarray(4, 4 + body.readInt32BE())),
    watch: (path) => call(106, path, 0),
    set: (path, data) => call(5, path, data, -1),
    setAcl: (path, acl) => call(7, path, acl.length, acl, -1),
  };
}
