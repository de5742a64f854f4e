// The console's API: who gets in, what the ACLs let them do, paging and limits.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { ALL, READ, anyone, digest, only, openClient } from "./client.js";
import { OXKEEPER, WORK, certificate, mode, start, stopAll, until } from "./servers.js";

const [server] = await start({
  "admin.console.writable": true,
  "admin.console.hosts": "console.example.com",
  "DigestAuthenticationProvider.superDigest": digest("super"),
  "audit.enable": true,
});
after(stopAll);

/** `target` is a method and a path under /ui/api/. */
async function call(target, { to = server, body, ...options } = {}) {
  const [method, path] = target.split(" ");
  const where = { host: "127.0.0.1", port: to.adminPort, path: path.startsWith("/") ? path : `/ui/api/${path}` };
  const [response] = await once(
    (options.ca ? https : http).request({ method, agent: false, ...where, ...options }).end(body),
    "response",
  );
  const content = await text(response);
  return {
    status: response.statusCode,
    headers: response.headers,
    content,
    ...(content.startsWith("{") && JSON.parse(content)),
  };
}

async function expectStatus(status, target, options) {
  const response = await call(target, options);
  assert.equal(response.status, status, `${target}: ${response.content}`);
  return response;
}

const credentials = (user, password = `${user}-password`) => JSON.stringify({ user, password });

async function as(user, to = server) {
  const { token } = await expectStatus(200, "POST login", { to, body: credentials(user) });
  return { to, headers: { authorization: `Bearer ${token}` } };
}

async function scan(target, options) {
  const paths = [];
  for (let next = {}; next;) {
    const part = await expectStatus(200, `GET ${target}&${new URLSearchParams(next)}`, options);
    paths.push(...part.rows.map(({ path }) => path));
    next = part.next;
  }
  return paths.sort();
}

const client = await openClient(server, "app");
await client.create("/private", "needle", [only("app")]);
await client.createEphemeral("/private/open-needle", "needle");
await client.create("/public", "a Needle", [anyone(READ), only("app")]);
await client.create("/queue");
await Promise.all(["/private", "/private/open-needle", "/public"].map(client.watch));
await client.setAcl("/", [anyone(READ), only("admin")]);

test("it is off by default, and read-only once enabled", async () => {
  const [off] = await start({ "admin.console.enabled": null });
  assert.match((await expectStatus(404, "GET /ui", { to: off })).content, /admin.console.enabled/);
  await expectStatus(404, "GET node?path=/", { to: off });
  const [to] = await start();
  for (const method of ["POST", "PUT", "DELETE"])
    assert.match((await expectStatus(403, `${method} node?path=/a`, { to })).error, /read-only/);
  const incidents = ["POST incident/kill_session?id=0x1", "POST incident/limit?target=0x1&block=true&for=1m"];
  for (const target of ["PUT acl?path=/a", "DELETE subtree?path=/a", ...incidents])
    assert.match((await expectStatus(403, target, { to })).error, /read-only/);
});

test("a mistyped setting stops the start", async () => {
  await assert.rejects(start({ "admin.console.requireLogin": "yes" }), /requireLogin=yes: expected/);
  await assert.rejects(start({ "admin.console.users": "app:secret" }), /users=\*\*\*: expected digest IDs/);
  await assert.rejects(start({ "admin.console.hosts": "https://a:1" }), /without scheme or port/);
});

test("foreign Host and Origin headers are refused", async () => {
  await expectStatus(403, "GET /ui", { headers: { host: "other.example.com" } });
  for (const headers of [
    { host: "other.example.com" },
    { origin: "http://127.0.0.1:1" },
    { origin: "null" },
    { "sec-fetch-site": "same-site" },
  ]) {
    for (const target of ["GET node?path=/", "POST node?path=/queue/a", "POST login"])
      await expectStatus(403, target, { headers });
  }
  await expectStatus(200, "GET node?path=/", { headers: { origin: server.url } });
  assert.match((await call("GET /ui")).headers["content-security-policy"], /^default-src 'none'; script-src 'self';/);
});

test("away from loopback every request needs a login", async () => {
  const user = await as("guest");
  for (const headers of [{ host: "console.example.com" }, { "x-forwarded-for": "127.0.0.1" }]) {
    for (const name of [
      "login",
      "ensemble",
      "node",
      "children",
      "search",
      "top",
      "export",
      "subtree",
      "incident/sessions",
    ])
      await expectStatus(401, `GET ${name}`, { headers });
    await expectStatus(401, "POST node?path=/queue/a", { headers });
    await expectStatus(200, "GET ensemble", { headers: { ...headers, ...user.headers } });
  }
  await call("DELETE login", user);
  await expectStatus(401, "GET ensemble", user);
});

test("only known identities log in, and guesses are limited", async () => {
  const [to] = await start({ "admin.console.requireLogin": true });
  await expectStatus(401, "GET ensemble", { to });
  await expectStatus(401, "POST login", { to, body: credentials("stranger") });
  const guesses = await Promise.all(
    Array.from({ length: 12 }, (_, n) => call("POST login", { to, body: credentials("app", `${n}`) })),
  );
  assert.deepEqual(guesses.map(({ status }) => status).sort(), [...Array(9).fill(401), 429, 429, 429]);
  assert.ok(!(await call("GET /commands/icfg", { to })).content.includes(digest("app")));
});

test("enforced authentication applies on loopback too", async () => {
  const [to] = await start({ "enforce.auth.enabled": true, "enforce.auth.schemes": "digest" });
  await expectStatus(401, "GET node?path=/", { to });
  await expectStatus(200, "GET node?path=/", await as("app", to));
});

test("a client certificate is a login, and expiry is reported", async () => {
  const { pem, stores } = certificate(3);
  const tls = { ...stores, secureClientPort: ({ securePort }) => securePort, secureClientPortAddress: "127.0.0.1" };
  const [to] = await start({
    ...tls,
    "admin.forceHttps": true,
    "admin.needClientAuth": true,
    "admin.console.requireLogin": true,
  });
  const options = { to, ca: pem, cert: pem, key: pem };
  assert.equal((await call("GET login", options)).user, "CN=operator");
  const { certificates, time } = await call("GET ensemble", options);
  assert.deepEqual(
    certificates.map(({ port, expires }) => [port, Math.round((expires - time) / 86_400_000)]),
    [
      ["Client", 3],
      ["Admin", 3],
    ],
  );
});

test("a JAAS user logs in with a sasl identity", async () => {
  writeFileSync(
    `${WORK}/jaas.conf`,
    'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="ann-password"; };',
  );
  const command = [...OXKEEPER, `-Djava.security.auth.login.config=${WORK}/jaas.conf`];
  const provider = { "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider" };
  const [to] = await start({ ...provider, "admin.console.users": null }, [command]);
  await (await openClient(to)).create("/ann", "", [[READ, "sasl", "ann"]]);
  await expectStatus(403, "GET node?path=/ann", { to });
  await expectStatus(200, "GET node?path=/ann", await as("ann", to));
  await expectStatus(401, "POST login", { to, body: credentials("ann", "wrong") });
  const [strict] = await start({ ...provider, sessionRequireClientSASLAuth: true }, [command]);
  await expectStatus(401, "GET ensemble", { to: strict });
  await expectStatus(401, "POST login", { to: strict, body: credentials("app") });
  await expectStatus(200, "GET ensemble", await as("ann", strict));
  const snapshot = (authorization) => call("GET /commands/snapshot", { to: strict, headers: { authorization } });
  assert.equal((await snapshot("sasl ann:wrong")).status, 401);
  assert.equal((await snapshot("digest ann:ann-password")).status, 401);
  assert.equal((await snapshot("sasl ann:ann-password")).status, 200);
});

test("an open ACL of / admits no user", async () => {
  const [to] = await start({ "admin.console.requireLogin": true });
  await (await openClient(to)).setAcl("/", [anyone(31), only("stranger")]);
  await expectStatus(401, "POST login", { to, body: credentials("stranger") });
});

test("without configured users, any digest identity works on loopback only", async () => {
  const [to] = await start({ "admin.console.users": null });
  await (await openClient(to)).create("/ann", "", [only("ann")]);
  const [ann, remote] = [await as("ann", to), { "x-forwarded-for": "127.0.0.1" }];
  await expectStatus(200, "GET node?path=/ann", ann);
  await expectStatus(401, "GET ensemble", { to, headers: { ...ann.headers, ...remote } });
  await expectStatus(401, "POST login", { to, headers: remote, body: credentials("ann") });
});

test("a member is queried by name and over TLS", async () => {
  const line = ({ peerPorts, securePort }) => `127.0.0.1:${peerPorts.join(":")};;localhost:${securePort}`;
  const members = { "server.1": (_, all) => line(all[0]), "server.2": (_, all) => line(all[1]) };
  const plain = { clientPort: ({ port }) => port, clientPortAddress: "127.0.0.1" };
  const [to, other] = await start({ ...certificate(4).stores, ...members, ...plain }, [OXKEEPER, OXKEEPER]);
  const reported = async () => (await call("GET ensemble", { to })).members[1];
  assert.equal((await reported()).address, `localhost:${other.securePort}`);
  await until(async () => (await reported()).version?.startsWith("Oxkeeper"));
});

test("reads obey ACLs", async () => {
  for (const target of ["GET node?path=/private", "GET children?path=/private", "GET search?q=e&path=/private"]) {
    for (const user of [{}, await as("guest"), await as("admin")]) await expectStatus(403, target, user);
    for (const user of ["app", "super"]) await expectStatus(200, target, await as(user));
  }
  assert.deepEqual((await call("GET children?path=/")).rows[0], { name: "private", stat: null });
  assert.equal((await call("GET node?path=/public")).acl[1].id, "app:x");
  assert.equal((await call("GET node?path=/public", await as("app"))).acl[1].id, digest("app"));
});

test("search and rankings reveal nothing in or below an unreadable node", async () => {
  for (const target of ["search?path=/&q=NEEDLE", "top?by=bytes", "top?by=watchers"]) {
    assert.deepEqual(await scan(target), ["/public"]);
    assert.deepEqual(await scan(target, await as("app")), ["/private", "/private/open-needle", "/public"]);
  }
  assert.deepEqual(await scan("search?path=/&q=needle&in=path", await as("app")), ["/private/open-needle"]);
  assert.deepEqual(await scan("search?path=/queue&q=needle"), []);
});

test("incident reports are for administrators, and their paths obey ACLs", async () => {
  const detail = `session?id=${client.session}`;
  const [app, admin] = [await as("app"), await as("admin")];
  for (const name of ["top_clients", "top_paths", "sessions", detail, "owner?path=/", "events", "changes?path=/"])
    await expectStatus(403, `GET incident/${name}`, app);
  await expectStatus(403, `POST incident/kill_${detail}`, app);
  assert.notEqual((await call(`GET incident/kill_${detail}`, admin)).status, 200);
  const [{ address, ephemerals, ephemeral_paths, watches, watched_paths }] = (
    await call(`GET incident/${detail}`, admin)
  ).rows;
  assert.deepEqual(
    [address, ephemerals, ephemeral_paths, watches, watched_paths],
    [client.address, 1, [], 3, ["/private", "/public"]],
  );
  await expectStatus(400, "GET incident/session?id=none", admin);
  await expectStatus(404, "GET incident/session?id=0x1", admin);
});

test("writes obey ACLs and versions, and are audited", async () => {
  const [app, guest] = [await as("app"), await as("guest")];
  await expectStatus(403, "POST node?path=/public/a", guest);
  await expectStatus(200, "POST node?path=/public/a", app);
  const target = `node?path=/public/a&czxid=${(await call("GET node?path=/public/a")).czxid}&version=`;
  for (const method of ["PUT", "DELETE"]) await expectStatus(403, `${method} ${target}0`, guest);
  await expectStatus(200, `PUT ${target}0`, { ...app, body: "new" });
  for (const method of ["PUT", "DELETE"]) await expectStatus(409, `${method} ${target}0`, app);
  await expectStatus(400, `PUT ${target}-1`, app);
  assert.equal(String(await client.get("/public/a")), "new");
  await expectStatus(200, `DELETE ${target}1`, app);
  await client.create("/public/a");
  await expectStatus(409, `PUT ${target}0`, app);
  assert.equal((await call("GET ensemble")).sessions, 1);
  for (const [user, result] of [
    ["guest", "failure"],
    ["app", "success"],
  ]) {
    const record = new RegExp(
      `user=\\S*${user}\\S*\tip=127.0.0.1\toperation=setData\tznode=/public/a\tresult=${result}`,
    );
    await until(() => record.test(readFileSync(`${server.dir}/zookeeper_audit.log`, "utf8")));
  }
});

test("bad and oversized requests get a reason", async () => {
  const malformed = [
    "node",
    "node?path=a",
    "node?path=/a//b",
    "node?path=/%00",
    "search?path=/",
    "top?by=x",
    "top?by=bytes&slot=-1",
    "children?path=/&order=size",
    "children?path=/&from=a/b",
    "export?path=a",
  ];
  for (const target of malformed) assert.ok((await expectStatus(400, `GET ${target}`)).error);
  await expectStatus(200, "GET top?by=bytes&slot=18446744073709551615");
  await expectStatus(503, "GET top?by=bytes&generation=99");
  await expectStatus(400, "POST login", { body: "[]" });
  await expectStatus(413, "POST login", { body: "x".repeat(5000), headers: { "transfer-encoding": "chunked" } });
  await expectStatus(413, "POST node?path=/queue/a", { headers: { "content-length": 1 << 30 } });
  await expectStatus(413, "POST node?path=/queue/a", { body: Buffer.alloc(0xfffff) });
});

async function listAll(path, order, options) {
  const names = [];
  for (let from = ""; from !== null;) {
    const page = await expectStatus(200, `GET children?${new URLSearchParams({ path, order, from })}`, options);
    assert.ok(page.rows.length <= 100);
    names.push(...page.rows.map(({ name }) => name));
    from = page.next;
  }
  return names;
}

test("pages and searches cover every child once, by name and by age", async () => {
  const names = Array.from({ length: 450 }, (_, n) => `job-${n}`);
  const shuffled = names.map((_, n) => names[(n * 7) % names.length]);
  await Promise.all(shuffled.map((name) => client.create(`/queue/${name}`)));
  assert.deepEqual(await listAll("/queue", "name"), names);
  assert.deepEqual(await listAll("/queue", "newest"), [...shuffled].reverse());
  assert.deepEqual(await scan("search?path=/&q=ue/job"), names.map((name) => `/queue/${name}`).sort());
  for (const order of ["name", "newest"]) {
    const target = `GET children?path=/queue&order=${order}&from=`;
    const { next } = await call(target);
    const [first, second] = (await call(target + next)).rows;
    await client.delete(`/queue/${first.name}`);
    assert.deepEqual((await call(target + next)).rows[0], second);
  }
});

test("the newest child is on the first page, also after a restart", async () => {
  const total = process.env.TEST_FULL === "yes" ? 50_000 : 2000;
  const [to] = await start({ snapCount: total / 4 });
  const writer = await openClient(to);
  await writer.create("/q");
  const names = Array.from({ length: total }, (_, n) => `${(n * 7919) % total}`);
  await Promise.all(names.map((name) => writer.create(`/q/${name}`)));
  const newest = async () => (await call("GET children?path=/q&order=newest", { to })).rows.map(({ name }) => name);
  assert.deepEqual(await newest(), names.slice(-100).reverse());
  await to.kill();
  to.start();
  await until(() => mode(to));
  assert.deepEqual(await newest(), names.slice(-100).reverse());
});

test("an ACL is validated, reviewed and saved with a version check", async () => {
  const [app, guest] = [await as("app"), await as("guest")];
  await client.create("/queue/guarded", "", [anyone(READ), only("app")]);
  const { czxid, acl: masked } = await call("GET node?path=/queue/guarded");
  const put = (status, acl, { user = app, params = "version=0" } = {}) =>
    expectStatus(status, `PUT acl?path=/queue/guarded&czxid=${czxid}&${params}`, {
      ...user,
      body: JSON.stringify(acl),
    });
  const entry = (scheme, id, perms = ALL) => ({ scheme, id, perms });
  await put(403, [entry("world", "anyone")], { user: guest });
  for (const [acl, reason] of [
    [masked, /entry 2: the digest is masked/],
    [[entry("digest", "app:app-password")], /not the password/],
    [[entry("world", "all")], /world:anyone/],
    [[entry("ip", "10.0.0")], /address/],
    [[entry("nonsense", "a")], /scheme/],
    [[entry("world", "anyone", 32)], /perms/],
    [[null], /entry 1/],
    [[], /at least one/],
    [{}, /array/],
  ]) {
    assert.match((await put(400, acl)).error, reason);
  }
  await put(400, [entry("auth", "")], { params: "version=-1" });
  const review = (acl) => put(200, acl, { params: "version=0&review=true" });
  assert.equal((await review([entry("world", "anyone", READ)])).lost, ALL - READ);
  const { acl, lost } = await review([entry("auth", "")]);
  assert.deepEqual([acl, lost], [[entry("digest", digest("app"))], 0]);
  await expectStatus(200, "GET node?path=/queue/guarded", guest);
  await put(200, acl);
  await expectStatus(403, "GET node?path=/queue/guarded", guest);
  await put(409, acl);
});

/** Polls a scan of the logs until it has a result. */
async function finished(target, options) {
  const report = await call(`GET ${target}`, options);
  return report.scan ? finished(`incident/changes?scan=${report.scan}`, options) : report;
}

/** Sends requests until the subtree is gone or one reports an error. */
async function deleteSubtree(path, options) {
  const { czxid } = await call(`GET node?path=${path}`, options);
  for (let total = 0; ;) {
    const { deleted, remaining, error } = await expectStatus(
      200,
      `DELETE subtree?path=${path}&czxid=${czxid}`,
      options,
    );
    total += deleted;
    if (error || !remaining) return [total, remaining, error];
  }
}

test("a subtree is deleted in requests that fit jute.maxbuffer", async () => {
  const [to] = await start({ "admin.console.writable": true, "jute.maxbuffer": 8192 });
  const writer = await openClient(to);
  const leaves = Array.from({ length: 600 }, (_, n) => `/old/${n % 2 ? "a/" : ""}${"n".repeat(50)}${n}`);
  const paths = ["/old", "/old/a", ...leaves, `/old/${"long".repeat(1500)}`];
  await Promise.all([...paths, "/older"].map((path) => writer.create(path)));
  await writer.createEphemeral("/old/a/lock");
  const { nodes, ephemerals } = await call("GET subtree?path=/old", { to });
  assert.deepEqual([nodes, ephemerals], [paths.length + 1, 1]);
  await expectStatus(409, "DELETE subtree?path=/old&czxid=0x1", { to });
  for (const path of ["/", "/zookeeper", "/zookeeper/quota"])
    for (const method of ["GET", "DELETE"]) await expectStatus(400, `${method} subtree?path=${path}`, { to });
  assert.deepEqual(await deleteSubtree("/old", { to }), [nodes, 0, null]);
  assert.deepEqual(await listAll("/", "name", { to }), ["older", "zookeeper"]);
  const { operation, address } = (await finished("incident/changes?path=/old", { to })).rows.at(-1);
  assert.deepEqual([operation, address], ["delete", "127.0.0.1"]);
});

test("a deletion obeys ACLs, and says what remains", async () => {
  const paths = ["/queue/mixed", ...Array.from({ length: 520 }, (_, n) => `/queue/mixed/${n}`)];
  await Promise.all(paths.map((path) => client.create(path)));
  await client.create("/queue/mixed/kept", "", [anyone(READ), only("app")]);
  await client.create("/queue/mixed/kept/child");
  const reason = "you lack DELETE permission on /queue/mixed/kept";
  assert.equal((await expectStatus(403, "GET subtree?path=/queue/mixed")).error, reason);
  assert.deepEqual(await deleteSubtree("/queue/mixed"), [500, 23, reason]);
  assert.deepEqual(await deleteSubtree("/queue/mixed", await as("app")), [23, 0, null]);
});

test("an export equals the shell's, and the shell imports it", async () => {
  const [to] = await start();
  const shell = (...words) =>
    String(execFileSync(OXKEEPER[0], ["cli", "-server", `127.0.0.1:${to.port}`, ...words], { stdio: "pipe" }));
  const writer = await openClient(to, "app");
  await writer.create("/app", 'é "text"\n');
  await writer.create("/app/b", Buffer.of(0, 255), [anyone(ALL), only("app")]);
  for (const path of ["/app/a", "/app/a-", "/app/a/x", "/app/gone"]) await writer.create(path);
  await writer.delete("/app/gone");
  await writer.createEphemeral("/app/lock");
  for (const path of ["/", "/app"]) {
    shell("export", "-R", path, `${WORK}/shell.json`);
    assert.equal((await call(`GET export?path=${path}`, { to })).file, readFileSync(`${WORK}/shell.json`, "utf8"));
  }
  const { file, nodes, ephemerals, masked } = await call("GET export?path=/app", { to });
  assert.deepEqual([nodes, ephemerals, masked], [5, 1, 0]);
  await expectStatus(400, "GET export?path=/app/lock", { to });
  writeFileSync(`${WORK}/console.json`, file);
  shell("import", "-R", "/copy", `${WORK}/console.json`);
  assert.equal((await call("GET export?path=/copy", { to })).file, file.replace("/app", "/copy"));
});

test("an export obeys ACLs and is bounded", async () => {
  assert.match((await expectStatus(403, "GET export?path=/")).error, /READ permission on \/private$/);
  const { file, masked } = await call("GET export?path=/public");
  assert.ok(masked === 1 && !file.includes(digest("app")));
  await client.create("/queue/large");
  await Promise.all(Array.from({ length: 17 }, (_, n) => client.create(`/queue/large/${n}`, Buffer.alloc(1_000_000))));
  assert.match((await expectStatus(413, "GET export?path=/queue/large")).error, /oxkeeper cli export -R/);
});
