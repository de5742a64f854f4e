// The tree, clients and load that the browser test and its screenshots show.

import { setTimeout as sleep } from "node:timers/promises";
import { READ, anyone, only, openClient } from "./client.js";

export const CONFIG = "/services/checkout/config";
export const SETTINGS = { database: { host: "orders-db.internal", poolSize: 32 }, timeoutMs: 2500, giftCards: true };

/** Returns six clients; the first is connected to `servers[0]`. */
export async function populate(servers) {
  const clients = await Promise.all([...servers, ...servers].map((server) => openClient(server, "app")));
  const [client] = clients;
  const directories =
    "/kafka /kafka/brokers /jobs /scratch /services /services/checkout /services/checkout/instances /services/checkout/locks";
  for (const path of directories.split(" ")) await client.create(path);
  await client.create(CONFIG, JSON.stringify(SETTINGS, null, 2), [anyone(READ), only("app")]);
  await client.create("/services/checkout/credentials", "secret", [only("vault")]);
  await client.create("/services/checkout/routing-table", Buffer.from(Array.from({ length: 200 }, (_, n) => n)));
  await client.create("/services/checkout/schema-version", "42");
  await client.createEphemeral("/services/checkout/leader", "checkout-0");
  await client.create("/services/billing", "orders-db.internal:5432", [only("app")]);
  await Promise.all(Array.from({ length: 250 }, (_, n) => client.create(`/jobs/job-${1000 + n}`)));
  await client.create("/zookeeper/quota/services");
  await client.create("/zookeeper/quota/services/zookeeper_limits", "count=50,bytes=4096");
  await client.create("/zookeeper/quota/services/zookeeper_stats", "count=0,bytes=0");
  for (const [index, other] of clients.entries()) {
    await other.createEphemeral(
      `/services/checkout/instances/checkout-${index}`,
      `{"address":"10.0.4.${11 + index}","port":8443}`,
    );
    await other.watch(CONFIG);
  }
  await client.setAcl("/", [anyone(READ), only("app")]);
  return clients;
}

/** Runs `work` under a light, varying load. */
export async function underLoad(clients, work) {
  let isRunning = true;
  const loads = clients.slice(0, 3).map(async (client, index) => {
    while (isRunning) {
      const length = 14 + 10 * index + 7 * Math.sin(Date.now() / 2500 + 2 * index);
      await Promise.all([sleep(100), ...Array.from({ length }, () => client.get(CONFIG)), client.set("/kafka", "")]);
    }
  });
  await Promise.all([work().finally(() => (isRunning = false)), ...loads]);
}
