// Drives the console of a three-server ensemble in Chromium. The tests share one page and run in order.
//
// Screenshots go to target/console. TEST_RECORD=1 also replaces those in docs/pictures. CONSOLE_FROM_DISK=1 serves the
// scripts and styles from the source tree, so that changing them needs no build. TEST_FULL=yes adds a ZooKeeper member
// and the slower tests.

import axe from "axe-core";
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { after, afterEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import { only, openClient } from "./client.js";
import { CONFIG, SETTINGS, populate, underLoad } from "./sample.js";
import { OXKEEPER, PATIENCE_MS, ROOT, ZOOKEEPER, certificate, mode, start, stopAll, until } from "./servers.js";

const { TEST_RECORD, CONSOLE_FROM_DISK, TEST_FULL } = process.env;
const DESKTOP = { width: 1360, height: 808 };
const hasJava = TEST_FULL === "yes" || TEST_RECORD;
const fullTest = TEST_FULL === "yes" ? test : () => {};

const settings = { "admin.console.writable": true, "admin.portUnification": true, ...certificate(90).stores };
const servers = await start(settings, [OXKEEPER, OXKEEPER, hasJava ? ZOOKEEPER : OXKEEPER]);
const withMode = async (wanted) => servers[(await Promise.all(servers.map(mode))).indexOf(wanted)];
const home = await withMode("follower");
const clients = await populate([home, ...servers.filter((server) => server !== home)]);
const [client] = clients;

const executablePath = String(execSync('command -v "${CHROMIUM:-chromium}"')).trim();
const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
const page = await browser.newPage({
  viewport: DESKTOP,
  baseURL: home.url,
  locale: "en-GB",
  timezoneId: "UTC",
  reducedMotion: "reduce",
});
page.setDefaultTimeout(PATIENCE_MS);
if (CONSOLE_FROM_DISK) {
  await page.route("**/ui/assets/*", (route) =>
    route.fulfill({ path: `${ROOT}/crates/oxkeeper-server/console/${basename(route.request().url())}` }),
  );
}

const faults = [];
page.on("pageerror", (error) => faults.push(error.stack));
page.on("console", (message) => /Content Security|Trusted/.test(message.text()) && faults.push(message.text()));
page.on("request", (request) => new URL(request.url()).hostname !== "127.0.0.1" && faults.push(request.url()));
afterEach(() => assert.deepEqual(faults.splice(0), []));
after(() => browser.close().finally(stopAll));

const region = (name) => page.getByRole("region", { name, exact: true });
const see = (text, within = page) => within.getByText(text).first().waitFor();
const press = (name, within = page) => within.getByRole("button", { name, exact: true }).click();
const follow = (name, within = page) => within.getByRole("link", { name }).first().click();
const title = (name) => page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
const member = ({ id }) => region("Members").getByRole("row", { name: `Server ${id}` });
const dialog = page.getByRole("dialog");
const draft = page.getByLabel("Your data");

async function search(text) {
  await page.getByLabel("Search paths and data").fill(text);
  await page.keyboard.press("Enter");
}

async function open(path) {
  await search(path);
  await title(basename(path));
}

async function logIn(user, password = `${user}-password`) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

/** Takes a screenshot, runs axe-core, and checks that the page fits the window. */
async function inspect(name) {
  await page.screenshot({ path: `${ROOT}/target/console/${name}.png` });
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
  const violations = await page.evaluate(
    async () => (await window.axe.run({ resultTypes: ["violations"], preload: false })).violations,
  );
  faults.push(...violations.map(({ id, nodes }) => `${name}: ${id}: ${nodes[0].html} ${nodes[0].failureSummary}`));
  if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth))
    faults.push(`${name} is wider than the window`);
}

const isCut = () => [...document.querySelectorAll(".scroll")].some((box) => box.scrollWidth > box.clientWidth);

/** With `isWhole`, no table may need scrolling on a phone. */
async function inspectBothLayouts(name, isWhole = false) {
  await inspect(name);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 375, height: 860 });
  await inspect(`${name}-narrow`);
  if (isWhole && (await page.evaluate(isCut))) faults.push(`${name} hides columns in a narrow window`);
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(DESKTOP);
}

const inspectLayouts = TEST_FULL === "yes" ? inspectBothLayouts : inspect;

const publish = (name, subject = page) =>
  TEST_RECORD && subject.screenshot({ path: `${ROOT}/docs/pictures/console-${name}.png` });

test("the ensemble page shows roles, versions, certificates and live plots", async () => {
  await underLoad(clients, async () => {
    await page.goto("/ui");
    await see("3 of 3 voters");
    await see(/^[1-9]/, region("Transactions per second").locator("strong"));
    await see(/\d m?s/, region("Request latency").locator("strong"));
    if (TEST_RECORD) await page.waitForTimeout(29_500);
    await publish("ensemble");
  });
  await see("Leader", member(await withMode("leader")));
  await see("Follower", member(home));
  await see(hasJava ? "ZooKeeper 3.9.6" : /Oxkeeper \d/, member(servers[2]));
  await see(/MiB|KiB/, member(servers[2]));
  await see("90 days left", region("Certificates"));
  await see("free of", region("Disk space"));
  await inspectBothLayouts("ensemble");
});

test("a user without permission is told so, and gains access by logging in", async () => {
  await follow("Sessions");
  await see("Permission denied");
  await open(CONFIG);
  await see("No write permission");
  await page.goto("/ui/tree/services/billing");
  await see("You lack READ permission on /services/billing");
  await inspect("denied");
  await press("Log in");
  await logIn("app", "wrong");
  await see("Unknown user or wrong password");
  await inspect("login");
  await logIn("app");
  await see("orders-db.internal:5432", region("Data"));
});

test("a node shows its data in three formats, with stat, ACL and quota", async () => {
  await open(CONFIG);
  await see("world:anyone", region("ACL"));
  await see("16 of 50 (soft limit)", region("Quota"));
  assert.deepEqual(JSON.parse(await page.locator("pre").textContent()), SETTINGS);
  await inspectBothLayouts("tree");
  await press("Switch between light and dark");
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
  await publish("tree");
  await press("Switch between light and dark");
  const [download] = await Promise.all([page.waitForEvent("download"), press("Download")]);
  assert.deepEqual(readFileSync(await download.path()), await client.get(CONFIG));
  await press("Hex");
  await see("7b 0a 20 20");
  await follow("schema-version");
  await see(/^42$/, region("Data"));
  await page.goBack();
  await title("config");
});

test("children come in pages, and changes appear by themselves", async () => {
  await open("/jobs");
  await press("Next");
  await see("job-1100");
  await press("Previous");
  await see("job-1000");
  await press("Newest first");
  await see("job-1249");
  await open("/jobs/job-1034");
  await see("job-1034", region("Children of jobs"));
  await press("By name");
  await open("/jobs/job-1234");
  await see("job-1234", region("Children of jobs"));
  await page.getByLabel("Search in /jobs").fill("job-");
  await page.keyboard.press("Enter");
  await press("Find more");
  await see(/^2\d\d matches/);
  await open("/kafka");
  await client.create("/kafka/controller");
  await client.set("/kafka", "fresh");
  await see("Child controller created", region("Live changes"));
  await see("fresh", region("Data"));
});

test("the keyboard alone finds and opens a node", async () => {
  await page.keyboard.type("/orders-db\n");
  await see(/^2 matches$/);
  await inspect("search");
  await page.keyboard.type("//services\n");
  await title("services");
  for (const key of ["ArrowDown", "Enter"]) await page.keyboard.press(key);
  await title("checkout");
  await page.keyboard.press("Enter");
  await title("config");
});

test("a search has loading and empty states", async () => {
  const held = new Promise((resolve) => page.route("**/api/search*", resolve, { times: 1 }));
  await search("no such text");
  await page.getByLabel("Loading").waitFor();
  await (await held).continue();
  await see("No matches");
  await inspect("empty");
});

test("rankings list the largest and the most watched nodes", async () => {
  await follow("Activity");
  await follow("Largest");
  await see("200 B", page.getByRole("row", { name: "routing-table" }));
  await inspect("top");
  await follow("Most watched");
  await see(/^2$/, page.getByRole("row", { name: CONFIG }));
});

test("sessions show addresses from every member, ephemerals and watches", async () => {
  await follow("Sessions");
  for (const { session, address } of clients) await see(address, page.getByRole("row", { name: session }));
  await inspectBothLayouts("sessions", true);
  await page.getByLabel("Filter by ID").fill(client.address);
  await see(/^1 session$/);
  await open("/services/checkout/leader");
  await follow(client.session);
  await see("/services/checkout/leader", region("Ephemeral nodes"));
  await see(CONFIG, region("Watches"));
  await inspect("session");
});

test("the table of sessions fits every window, also with a long identity and large counts", async () => {
  const busy = {
    address: "10.244.113.207:49812",
    identity: "x509:CN=checkout.payments.svc.cluster.local,OU=Platform,O=Example",
    received: 123_456_789,
    sent: 123_456_789,
  };
  const api = "**/incident/sessions*";
  await page.route(api, async (route) => {
    const json = await (await route.fetch()).json();
    Object.assign(json.rows[0], busy);
    await route.fulfill({ json });
  });
  await page.goto("/ui/sessions");
  await see(busy.identity);

  // Columns appear just above these breakpoints.
  for (const width of [375, 721, 961, 1101, 1200, 1321]) {
    await page.setViewportSize({ ...DESKTOP, width });
    if (await page.evaluate(isCut)) faults.push(`the table of sessions is cut off at ${width} px`);
  }
  await page.setViewportSize(DESKTOP);
  await page.unroute(api);
});

fullTest("activity names the busiest client and subtree", async () => {
  await underLoad([client], async () => {
    await follow("Activity");
    await see(CONFIG, region("Top clients").getByRole("row", { name: client.session }));
    await inspectBothLayouts("activity", true);
    await follow("Identities");
    await see("app", region("Top clients"));
    await follow("Paths and growth");
    await see("127.0.0.1", region("Top paths").getByRole("row", { name: CONFIG }));
    await inspectBothLayouts("paths", true);
  });
  await follow("127.0.0.1", region("Top paths"));
  await see(client.session, region("Clients"));
  await page.goBack();
  await press("Growth");
  await page.getByLabel("Below").fill("nowhere");
  await press("Show");
  await see("The request failed");
});

test("top clients are identified on a phone", async () => {
  await underLoad([client], async () => {
    await follow("Activity");
    await page.setViewportSize({ width: 390, height: 860 });
    const text = await region("Top clients").getByRole("row", { name: client.session }).innerText();
    await inspect("activity-phone");
    await page.setViewportSize(DESKTOP);

    assert.match(text, /127\.0\.0\.1/);
    assert.match(text, /digest:app/);
  });
});

test("events fit a phone, and take their own dates as a start", async () => {
  await follow("Events");
  await see("leads epoch", region("Newest first"));
  await inspectBothLayouts("events", true);
  const newest = await region("Newest first").getByRole("cell").first().textContent();
  await page.getByLabel("Since").fill(newest);
  await Promise.all([
    page.waitForResponse((response) => /events\?since=./.test(response.url()) && response.ok()),
    press("Show"),
  ]);
  await see(newest, region("Newest first"));
});

fullTest("activity links a missing path to the nearest node", async () => {
  await follow("Activity");
  await follow("Paths and growth");
  const link = region("Top paths").getByRole("link", { name: "/no-such-node" });
  await until(() => client.get("/no-such-node").catch(() => link.isVisible()));
  assert.equal(await link.getAttribute("href"), "/ui/tree/");
});

fullTest("a lock shows its holder and waiters, and passes on when the holder's session is ended", async () => {
  const [holder, waiter] = await Promise.all(servers.slice(0, 2).map((server) => openClient(server, "app")));
  await holder.createEphemeral("/services/checkout/locks/lock-0000000000");
  await waiter.createEphemeral("/services/checkout/locks/lock-0000000001");
  const owner = ({ session }) => region("Holder and waiters").getByRole("row", { name: session });
  await until(() => client.get("/services/checkout/locks/lock-0000000001").catch(() => false));
  await open("/services/checkout/locks");
  await see("holder", owner(holder));
  await see("waiting", owner(waiter));
  await inspectLayouts("lock");
  await follow(holder.session);
  await press("End session");
  for (const text of [holder.address, "lock-0000000000"]) await see(text, dialog);
  await inspect("end-session");
  await press("End session", dialog);
  await title("Sessions");
  await page.goBack();
  await see("Not found");
  await open("/services/checkout/locks");
  await see("holder", owner(waiter));
});

test("a session is capped from its page, listed and released", async () => {
  await page.goto(`/ui/sessions/${client.session}`);
  await press("Limit");
  await page.getByLabel("Duration").fill("soon");
  await press("Set limit", dialog);
  await see("expected a positive duration", dialog);
  await inspect("limit-client");
  await page.getByLabel("Duration").fill("1h");
  await press("Set limit", dialog);
  for (const text of [client.session, "100 requests/s"]) await see(text, region("In force"));
  await inspectLayouts("limits");
  await press("Remove");
  await see("No limits");
});

test("a missing node leads to who deleted it, its data and the command that restores it", async () => {
  await client.create("/scratch/lost", "<b>first</b>");
  await client.set("/scratch/lost", Buffer.of(0, 255));
  await client.setAcl("/scratch/lost", [only("app")]);
  await client.set("/scratch/lost", "timeout=5");
  await client.delete("/scratch/lost");
  await page.goto("/ui/tree/scratch/lost");
  await follow("Find out who deleted it");
  const newest = region("5 changes, newest first").getByRole("listitem").first();
  for (const text of ["delete", client.session, client.address, /^timeout=5$/, /recover .*\/scratch\/lost/])
    await see(text, newest);
  for (const text of ["<b>first</b>", "00 ff", "world:anyone:", "Searched back to"]) await see(text);
  await inspectLayouts("changes");
  for (const change of [client.create, client.delete]) for (const name of "ab") await change(`/scratch/${name}`);
  await page.getByLabel("Path", { exact: true }).fill("/scratch");
  await press("Show");
  await see("recover -R /scratch 0x");
  await page.getByLabel("Path", { exact: true }).fill("/never");
  await press("Show");
  await see("No changes");
});

fullTest("a long scan shows progress, and is cancelled on request and on leaving", async () => {
  const cancelled = [];
  const progress = { transactions: 1_500_000, bytes: 1 << 28, total_bytes: 1 << 30 };
  await page.route("**/incident/changes?*", async (route) => {
    const params = new URL(route.request().url()).searchParams;
    await sleep(50);
    await route.fulfill({ json: { rows: [], notes: [], partial: true, scan: "7", progress } });
    if (params.has("cancel")) cancelled.push(params.get("scan"));
  });
  await follow("Changes");
  await page.getByLabel("Path", { exact: true }).fill("/kafka");
  for (const [index, stop] of [() => press("Cancel"), () => follow("Ensemble")].entries()) {
    await press("Show");
    await see("1,500,000 transactions");
    if (!index) await inspect("scan");
    await stop();
    await until(() => cancelled.length > index);
  }
  assert.deepEqual(cancelled, ["7", "7"]);
  await page.unroute("**/incident/changes?*");
});

test("an edit conflict loses neither text", async () => {
  const json = (changes) => JSON.stringify({ ...SETTINGS, ...changes }, null, 2);
  const [mine, theirs] = [{ timeoutMs: 4000 }, { giftCards: false }];
  await open(CONFIG);
  await press("Edit data");
  await draft.fill(json(mine));
  await press("Review changes");
  await see("2500", page.locator("del"));
  await see("4000", page.locator("ins"));
  await client.set(CONFIG, json(theirs));
  await press("Save");
  await see("Another client changed this node");
  await see('"giftCards": false', page.locator("ins"));
  // Playwright declines each "Discard your changes?".
  for (const key of ["Escape", "Escape"]) await page.keyboard.press(key);
  assert.deepEqual([await draft.inputValue(), String(await client.get(CONFIG))], [json(mine), json(theirs)]);
  await inspectBothLayouts("conflict");
  await publish("conflict", dialog);
  await draft.fill(json({ ...mine, ...theirs }));
  await press("Review changes");
  await press("Save");
  await dialog.waitFor({ state: "detached" });
  assert.equal(String(await client.get(CONFIG)), json({ ...mine, ...theirs }));
});

test("large data is shown in part, and binary data is edited as hex", async () => {
  await client.create("/scratch/blob", Buffer.alloc(1_000_000));
  await open("/scratch/blob");
  await see("The first 64 KiB of 977 KiB");
  await client.set("/scratch/blob", Buffer.of(0, 255));
  await see("00 ff", region("Data"));
  await press("Edit data");
  await draft.fill("00 fe 0d");
  await press("Review changes");
  await press("Save");
  await dialog.waitFor({ state: "detached" });
  assert.deepEqual(await client.get("/scratch/blob"), Buffer.of(0, 254, 13));
});

test("markup in names and data stays text, and such a node has a URL", async () => {
  const [name, data] = ['<img src=x onerror="alert(1)"> %2F?#&+\\é', "</pre><script>alert(2)</script>"];
  const expectText = async () => {
    for (const text of [name, data]) await see(text, page.locator("main"));
    assert.equal(await page.locator("main :is(img, script)").count(), 0);
  };
  await open("/scratch");
  await press("New child");
  await dialog.getByLabel("Name").fill(name);
  await dialog.getByLabel("Data").fill(data);
  await press("Create");
  await title(name);
  assert.equal(String(await client.get(`/scratch/${name}`)), data);
  await page.reload();
  await expectText();
  await search("alert");
  await see(/^1 match$/);
  await expectText();
  await follow(name);
  await press("Delete");
  await press("Delete", dialog);
  await title("scratch");
  await assert.rejects(client.get(`/scratch/${name}`), /-101/);
});

fullTest("an ACL edit warns of a lockout and survives a conflict", async () => {
  await client.create("/scratch/guarded", "", [only("app")]);
  await open("/scratch/guarded");
  await press("Edit ACL");
  await press("Add entry");
  await page.keyboard.type("world:all\n");
  await see("Entry 2: the only identity");
  await dialog.getByLabel("Identity").last().fill("world:anyone");
  await inspectBothLayouts("acl");
  await dialog.getByLabel("admin").first().uncheck();
  await client.setAcl("/scratch/guarded", [only("app"), only("guest")]);
  await press("Review changes");
  await see("Another client changed this ACL");
  await press("Review changes");
  await see("This ACL locks you out");
  await press("Save");
  await dialog.getByLabel("Lock me out").check();
  await inspect("lockout");
  await press("Save");
  await see("world:anyone", region("ACL"));
  await see("digest:app:x", region("ACL"));
  assert.equal(await region("ACL").getByRole("button").count(), 0);
});

fullTest("a subtree is exported, and deleted after its path is typed", async () => {
  await open("/jobs");
  const [download] = await Promise.all([page.waitForEvent("download"), press("Export")]);
  assert.equal(JSON.parse(readFileSync(await download.path())).nodes.length, 251);
  await see("Exported 251 nodes");
  await inspect("export");
  await press("Close");
  const confirm = async (text) => {
    await page.getByLabel("Type the path").fill(text);
    await press("Delete 251 nodes");
  };
  await press("Delete subtree");
  await confirm("/job");
  await see("Type /jobs exactly");
  await inspect("delete");
  await client.create("/jobs/secret", "", [only("vault")]);
  await confirm("/jobs");
  await see("0 nodes deleted. /jobs remains with 251 descendants.");
  await see("You lack READ permission on /jobs/secret");
  await inspect("delete-stopped");
  await press("Close");
  await client.delete("/jobs/secret");
  await press("Delete subtree");
  await confirm("/jobs");
  await see("Deleted 251 nodes");
  await assert.rejects(client.get("/jobs"), /-101/);
});

fullTest("a member links to its console", async () => {
  const other = servers.find((server) => server !== home && server.command === OXKEEPER);
  await follow("Ensemble");
  await follow(`Server ${other.id}`, region("Members"));
  await see(`Seen from server ${other.id}`);
  await page.goto("/ui");
});

test("the page follows a failover, a lost quorum and the loss of its own server", async () => {
  await follow("Ensemble");
  const leader = await withMode("leader");
  await leader.kill();
  await see("Unreachable", member(leader));
  await until(() => withMode("leader"));
  await see("Leader", member(await withMode("leader")));
  await see("2 of 3 voters");
  await inspect("failover");
  await follow("Events");
  await see("This result is partial");
  await see("election", region("Newest first"));
  await inspectLayouts("events");
  await follow("Ensemble");
  await servers.find((server) => server !== leader && server !== home).kill();
  await see("sees no leader");
  await follow("Tree");
  await see("until it has joined a quorum");
  await follow("Ensemble");
  await home.kill();
  await see("Lost the connection");
  assert.equal(await region("Members").count(), 0);
  await inspect("offline");
  for (const server of servers) server.start();
  await see("3 of 3 voters");
});

test("a draft survives the expiry of a required login", async () => {
  const [server] = await start({ "admin.console.requireLogin": true, "admin.console.writable": true });
  await page.goto(`${server.url}/ui/tree`);
  await logIn("guest");
  await press("Edit data");
  await draft.fill("unsaved");
  await server.kill();
  server.start();
  await logIn("guest");
  await press("Review changes");
  await press("Save");
  await see("unsaved", region("Data"));
  await press("Log out");
  await see("Log in to Oxkeeper");
});
