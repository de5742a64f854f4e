// Starts servers on loopback, and removes them and their files when the process exits.

import { execFileSync, spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { digest } from "./client.js";

export const ROOT = resolve(fileURLToPath(import.meta.url), "../../../..");
export const WORK = mkdtempSync(`${tmpdir()}/oxkeeper-`);
export const PATIENCE_MS = 60_000;
export const OXKEEPER = [resolve(ROOT, process.env.OXKEEPER_BIN ?? "target/release/oxkeeper"), "server"];
export const ZOOKEEPER = [`${ROOT}/tests/reference/zookeeper`, "3.9.6"];

const processes = [];
export const stopAll = () => processes.forEach((child) => child.kill("SIGKILL"));
process.on("exit", () => {
  stopAll();
  rmSync(WORK, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export async function until(condition) {
  for (const start = Date.now(); !(await condition()); await sleep(50)) {
    if (Date.now() - start > PATIENCE_MS) throw new Error(`timed out: ${condition}`);
  }
}

/** A self-signed certificate for 127.0.0.1 with its key, and the settings that use it for both stores. */
export function certificate(days) {
  const path = `${WORK}/${days}-days.pem`;
  const options =
    "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=operator -addext subjectAltName=IP:127.0.0.1 -keyout -";
  const pem = execFileSync("openssl", `req -x509 -days ${days} ${options}`.split(" "), { stdio: "pipe" });
  writeFileSync(path, pem);
  const stores = ["ssl", "ssl.quorum"].flatMap((prefix) =>
    ["keyStore", "trustStore"].map((store) => [`${prefix}.${store}.location`, path]),
  );
  return { pem, stores: Object.fromEntries(stores) };
}

/** One server for each command. A setting may be a function of the server and all servers; null removes it. */
export async function start(settings = {}, commands = [OXKEEPER]) {
  const ports = String(execFileSync(`${ROOT}/tests/manual/free-ports`, [String(5 * commands.length)]))
    .split("\n")
    .map(Number);
  const servers = commands.map((command, index) => {
    const [port, adminPort, securePort, ...peerPorts] = ports.slice(5 * index, 5 * index + 5);
    const dir = `${WORK}/${port}`;
    return {
      id: index + 1,
      command,
      dir,
      port,
      adminPort,
      securePort,
      peerPorts,
      url: `http://127.0.0.1:${adminPort}`,
    };
  });
  const members = servers.map(({ id, peerPorts, port }) => [
    `server.${id}`,
    `127.0.0.1:${peerPorts.join(":")};127.0.0.1:${port}`,
  ]);
  for (const server of servers) {
    const { dir, command } = server;
    const all = {
      ...{
        tickTime: 2000,
        initLimit: 10,
        syncLimit: 10,
        dataDir: `${dir}/data`,
        preAllocSize: 1024,
        "4lw.commands.whitelist": "*",
      },
      ...(servers.length > 1
        ? Object.fromEntries(members)
        : { clientPort: server.port, clientPortAddress: "127.0.0.1" }),
      "admin.enableServer": command !== ZOOKEEPER,
      "admin.serverAddress": "127.0.0.1",
      "admin.serverPort": server.adminPort,
      "admin.console.enabled": true,
      "admin.console.users": `${digest("app")}, ${digest("guest")}`,
      ...settings,
    };
    const lines = Object.entries(all).map(([key, value]) =>
      value === null ? "" : `${key}=${value.call?.(null, server, servers) ?? value}\n`,
    );
    mkdirSync(`${dir}/data`, { recursive: true });
    writeFileSync(`${dir}/data/myid`, String(server.id));
    writeFileSync(`${dir}/zoo.cfg`, lines.join(""));
    const log = openSync(`${dir}/log`, "a");
    const env = { ...process.env, ZOO_LOG_DIR: dir, SERVER_JVMFLAGS: "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC" };
    server.start = () => {
      server.process = spawn(command[0], [...command.slice(1), `${dir}/zoo.cfg`], {
        cwd: dir,
        env,
        stdio: ["ignore", log, log],
      });
      processes.push(server.process);
    };
    server.kill = () => new Promise((done) => server.process.once("exit", done).kill("SIGKILL"));
    server.start();
  }
  for (const server of servers) await until(() => mode(server));
  return servers;
}

/** The role that the server itself reports, if it is serving. */
export async function mode(server) {
  if (server.process.exitCode) throw new Error(readFileSync(`${server.dir}/log`, "utf8"));
  const socket = connect(server.port, "127.0.0.1");
  socket.write("srvr");
  return /Mode: (.*)/.exec(await text(socket).catch(() => ""))?.[1];
}
