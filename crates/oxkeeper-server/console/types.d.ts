// The responses of the API in src/http/console, and the types that several scripts share.

type Child = Node | string | false | null | undefined | Child[];
type Tone = "good" | "warn" | "bad" | "info" | "plain";
type Params = Record<string, string | number | null | undefined>;
type Bytes = Uint8Array<ArrayBuffer>;

/** One visit to a page. `signal` aborts when the user leaves it. */
interface View {
  /** The decoded rest of the URL's path after the page's name. */
  rest: string;
  params: URLSearchParams;
  signal: AbortSignal;
  render(...content: Child[]): void;
}

interface Account {
  user: string | null;
  writable: boolean;
}

interface Member {
  id: number;
  address: string;
  voter: boolean;
  role: string;
  error?: string;
  version?: string | null;
  zxid?: string | null;
  lag?: number | null;
  connections?: number | null;
  received?: number | null;
  nodes?: number | null;
  diskBytes: number | null;
  /** When it was sampled, in milliseconds on the queried server's monotonic clock. */
  at: number | null;
}

interface Ensemble {
  me: number;
  time: number;
  uptime: number;
  members: Member[];
  sessions: number;
  ephemerals: number;
  dataBytes: number;
  watches: number;
  degraded: boolean;
  damagedFiles: number;
  digestMismatches: number;
  disks: { path: string; used: number; free: number }[];
  certificates: { port: string; expires: number }[];
  /** Counts per bucket since the start; `bounds` are in microseconds. */
  latency: { bounds: number[]; requests: number[]; fsync: number[] };
}

interface Summary {
  kind: string;
  bytes: number;
  children: number;
  mtime: number;
  mzxid: string;
}

interface Limit {
  used: number;
  soft: number;
  hard: number;
}

interface Znode extends Summary {
  path: string;
  czxid: string;
  pzxid: string;
  ctime: number;
  version: number;
  cversion: number;
  aversion: number;
  watchers: number;
  owner?: string;
  ttl?: number;
  /** Base64. Missing if the request named the current mzxid. */
  data?: string | null;
  acl: { scheme: string; id: string; perms: number }[];
  quota: { path: string; count: Limit; bytes: Limit } | null;
  may: { write: boolean; create: boolean; delete: boolean };
}

interface Listing {
  rows: { name: string; stat: Summary | null }[];
  total: number;
  sorted: boolean;
  restarted: boolean;
  next: string | null;
}

interface Scan<Row> {
  rows: Row[];
  slots: number;
  next: { slot: number; generation: number } | null;
}

interface Hit {
  path: string;
  stat: Summary | null;
  excerpt: string | null;
}

interface Session {
  id: string;
  timeout: number;
  ephemerals: number;
  server: number | null;
  address: string | null;
  established: number | null;
  received: number | null;
  sent: number | null;
  watches: number | null;
}

interface Responses {
  login: Account;
  ensemble: Ensemble;
  node: Znode;
  children: Listing;
  search: Scan<Hit>;
  top: Scan<{ path: string; score: number }>;
  sessions: { rows: Session[]; total: number; offset: number; pageSize: number };
  session: Session & { ephemeralPaths: string[]; watchedPaths: string[] };
}
