// The console's calculations, without a browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codecFor, jsonTokens } from "../../../crates/oxkeeper-server/console/data.js";
import { diff } from "../../../crates/oxkeeper-server/console/diff.js";
import { commitRate, quantile } from "../../../crates/oxkeeper-server/console/ensemble.js";
import { printable } from "../../../crates/oxkeeper-server/console/format.js";
import { health, monitor } from "../../../crates/oxkeeper-server/console/health.js";

test("the editor keeps every byte", () => {
  const cases = [
    ["a\nb", /text$/],
    ["\ufeffé", /text$/],
    ["a\r\nb", /CRLF/],
    ["a\r\nb\n", /hex/],
    ["a\r", /hex/],
    [[255, 0], /hex/],
  ];
  for (const [value, name] of cases) {
    const bytes = new Uint8Array(Buffer.from(value));
    const codec = codecFor(bytes);
    assert.match(codec.name, name);
    assert.deepEqual(codec.parse(codec.show(bytes)), bytes);
  }
  assert.deepEqual(["0", "0g"].map(codecFor(Uint8Array.of(0)).parse), [null, null]);
});

test("JSON keeps 64-bit numbers and escapes", () => {
  const shown = jsonTokens('{"id":72057594037927937,"a\\",":[]}').map(({ text }) => text);
  assert.equal(shown.join(""), '{\n  "id": 72057594037927937,\n  "a\\",": []\n}');
});

test("invisible characters are spelt out", () => assert.equal(printable("a\u202eb\u001b\n"), "a\\u202eb\\u001b\n"));

test("a diff contains both texts and keeps common lines", () => {
  const long = (step) => Array.from({ length: 3000 }, (_, n) => n * step).join("\n");
  const texts = ["", "a", "a\n", "a\na", "a\nb\nc", "x\nb\ny", "c\nb\na", long(2), long(3)];
  for (const [before, after] of texts.flatMap((a) => texts.map((b) => [a, b]))) {
    const without = (dropped) => diff(before, after).flatMap(({ sign, lines }) => (sign === dropped ? [] : lines));
    assert.deepEqual([without("+").join("\n"), without("-").join("\n")], [before, after]);
  }
  assert.deepEqual(
    diff("a\nb\nc", "x\nb\ny").map(({ sign }) => sign),
    ["-", "+", " ", "-", "+"],
  );
});

test("rates and quantiles cover one interval, and skip a new epoch", () => {
  const sample = (zxid, at) => ({ members: [{ role: "leader", zxid, at }] });
  assert.equal(commitRate(sample("0x100000000", 1), sample("0x100000010", 2001)), 8);
  assert.equal(commitRate(sample("0x100000000", 1), sample("0x200000010", 2001)), null);
  assert.equal(quantile(0.5, [1000, 3000], [9, 0, 0], [9, 4, 0]), 2);
  assert.equal(quantile(0.5, [1000, 3000], [9, 0, 0], [9, 0, 0]), null);
});

test("a full disk, an expiring certificate and lag need attention", () => {
  const leader = { id: 1, role: "leader", voter: true };
  for (const [fault, expected] of [
    [{}, /^Healthy/],
    [{ disks: [{ path: "/data", used: 95, free: 5 }] }, /^Needs attention.*90% full/],
    [{ certificates: [{ port: "Client", expires: 3 * 86_400_000 }] }, /^Needs attention.*expires in 3 days/],
    [{ members: [leader, { id: 2, role: "follower", lag: 20_000 }] }, /^Needs attention.*lags by 20,000/],
    [{ members: [leader, { id: 2, role: "unknown" }] }, /^Serving.*CLIENT_PORT/],
  ]) {
    monitor.samples = [{ time: 0, members: [leader], disks: [], certificates: [], ...fault }];
    assert.match(`${health().title} ${health().text}`, expected);
  }
});
