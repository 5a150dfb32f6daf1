// The JSON of `tools/cli/src/console`. Null means unknown, and times are milliseconds since 1970.

declare const uPlot: typeof import("uplot");

/** A 64-bit integer in decimal, which a number would round. */
type Int64 = string;
type Figure = number | null;
type Query = Record<string, string | number | string[] | null | undefined>;

interface Page<Row> {
  total: number;
  matching: number;
  next: string | null;
  rows: Row[];
}
interface TopicPartition {
  topic: string;
  partition: number;
}
interface Placement {
  leader: Figure;
  replicas: number[];
  in_sync: number[];
}
interface Traffic {
  rate: Figure;
  spark: Figure[];
}

interface Finding {
  severity: "problem" | "notice";
  what: string;
  remedy: string;
  command: string | null;
  manual: string;
  screen: "brokers" | "shards" | "group" | "transactions";
  subject: string | null;
}

interface Overview extends Traffic {
  sampled_at: number;
  interval_ms: number;
  stale: string | null;
  cluster_id: string;
  started_at: number;
  findings: Finding[];
  unavailable: { part: string; error: string }[];
  brokers: Figure;
  live_brokers: Figure;
  controller: Figure;
  topics: number;
  partitions: number;
  under_replicated: number;
  offline: number;
  size_bytes: Figure;
  fullest_disk: Figure;
  groups: Figure;
  open_transactions: Figure;
  series_without_history: number;
}

interface TimeSeries {
  times: number[];
  series: Record<string, Figure[] | undefined>;
}

interface Broker extends Traffic {
  id: number;
  host: string;
  port: number;
  state: "live" | "fenced" | "unreachable";
  draining: boolean;
  voter: boolean;
  rack: string | null;
  version: string | null;
  leaders: number;
  replicas: number;
  replicas_not_in_sync: number;
  lag_records: Int64 | null;
  lag_spark: Figure[];
  disk_used_bytes: Figure;
  disk_forecast: DiskForecast | null;
  disk_free_bytes: Figure;
}

interface QuorumMember {
  id: number;
  voter: boolean;
  holds: Figure;
  silent_ms: Figure;
  version: string | null;
  trouble: string | null;
}

interface Reassignment extends TopicPartition {
  from: number[];
  to: number[];
  total_bytes: number;
  left_bytes: number;
  left_ms: Figure;
  progressed_at: number;
}

interface DiskForecast {
  full_in_ms: number | null;
  bytes_per_second: number;
  topics: { topic: string; size_bytes: number; bytes_per_second: number }[];
}

interface Balance {
  enabled: boolean;
  waiting: string | null;
  moves: (TopicPartition & {
    from: number[];
    to: number[];
    rule: string;
    reason: string;
    age_ms: number | null;
  })[];
  pinned: { topic: string; partitions: number[] }[];
}

interface Brokers {
  controller: Figure;
  feature_level: number;
  quorum: { seen_by: number; term: number; committed: number; members: QuorumMember[] };
  brokers: Broker[];
  under_replicated: Page<TopicPartition & Placement & { behind: { broker: number; lag: Int64 | null }[] }>;
  reassignments: Page<Reassignment>;
  balance: Balance | null;
}

interface Shard {
  shard: number;
  busy: Figure;
  in_bytes: Figure;
  out_bytes: Figure;
  requests: Figure;
  flush_p50_ms: Figure;
  flush_p99_ms: Figure;
  flush_busy: Figure;
  memory_bytes: Figure;
  memory_budget_bytes: Figure;
  journal_files: Figure;
  partitions: Figure;
  connections: Figure;
  failure: string | null;
  disk_full: boolean;
  limit: "cpu" | "disk" | null;
}

interface Topic extends Traffic {
  name: string;
  internal: boolean;
  mirror: boolean;
  partitions: number;
  replication_factor: number;
  under_replicated: number;
  offline: number;
  size_bytes: Figure;
  group_count: Figure;
  groups: { group: string; lag: Int64 | null }[];
}

interface Partition extends Placement {
  partition: number;
  shard: Figure;
  start: Int64 | null;
  end: Int64 | null;
  size_bytes: Figure;
  rate: Figure;
  /** Only of a tiered topic. */
  tiers: Record<"remote_start" | "remote_end" | "local_start" | "upload_lag", Int64 | null> | null;
}

interface Setting {
  name: string;
  value: string;
  source: "default" | "broker" | "topic";
  documentation: string;
}

interface Group {
  group: string;
  kind: string;
  state: string | null;
  lag: Int64 | null;
  spark: Figure[];
  topics: string[];
  trend: "growing" | "shrinking" | "steady" | null;
  stalled_since: Figure;
  growing_since: Figure;
  caught_up_in_ms: Figure;
  max_delay_ms: Figure;
  uncommitted_partitions: number;
  error: string | null;
}

interface Member {
  member_id: string;
  instance_id: string | null;
  client_id: string;
  client_host: string;
  partitions: number;
}

interface GroupPartition extends TopicPartition {
  committed: Int64 | null;
  start: Int64 | null;
  end: Int64 | null;
  lag: Int64 | null;
  members: Figure;
  client_id: string | null;
  next_unread_at: Figure;
}

interface GroupDescription {
  sampled_at: number;
  group: Group;
  topics: string[];
  assignor: string | null;
  coordinator: Figure;
  members: Member[] | null;
  members_error: string | null;
  partitions: Page<GroupPartition>;
}

interface ResetPlan {
  members: number;
  command: string | null;
  back: { partitions: number; records: Int64 };
  forward: { partitions: number; records: Int64 };
  unchanged: number;
  uncommitted: number;
  partitions: Page<{ partition: number; committed: Int64 | null; offset: Int64 }>;
}

interface Transaction {
  transactional_id: string;
  state: string;
  started_at: Figure;
  timeout_ms: number;
  partition_count: number;
  partitions: TopicPartition[];
  command: string | null;
}

interface HangingTransaction extends TopicPartition {
  producer_id: Int64;
  start_offset: Int64;
  last_active_at: Figure;
  command: string | null;
}

/** Bytes that are not UTF-8 come in the `_hex` field. A null size means a null key or value. */
interface LogRecord extends TopicPartition {
  offset: Int64;
  timestamp: Figure;
  key: string | null;
  key_hex?: string;
  key_bytes: Figure;
  value: string | null;
  value_hex?: string;
  value_bytes: Figure;
  headers: { key: string; value: string | null; value_hex?: string }[];
  header_count: number;
  transaction: "committed" | "aborted" | "pending" | "unknown" | null;
}

interface Batch {
  base_offset: Int64;
  last_offset: Int64;
  bytes: number;
  compression: string;
  timestamp_type: string;
  producer_id: Int64 | null;
  transactional: boolean;
}

/** A line of a record stream has one of these fields. */
interface StreamLine {
  start?: {
    partitions: number[];
    partition_count: number;
    narrowed: "key" | "recent" | null;
    warnings: string[];
    direction: "forward" | "backward";
    total_offsets: Int64;
  };
  record?: LogRecord;
  progress?: { read_bytes: number; left_offsets: Int64; timestamp: Figure; next: string | null };
  unavailable?: { partition: number; error: string };
  available?: { partition: number };
  unreadable?: { partition: number; offset: Int64; last_offset: Int64; bytes: number; error: string };
  skipped?: { offsets: Int64 };
  end?: { reason: "limit" | "end"; next: string | null };
  error?: string;
}

/** Rates are per second. A name is null in a sum over several clients. */
interface ClientTraffic {
  user: string | null;
  client_id: string | null;
  address: string | null;
  library: string | null;
  produce_bytes: number;
  fetch_bytes: number;
  requests: number;
  mean_batch_bytes: number | null;
  errors: number;
  throttled_ms: number;
}

interface TopicTraffic {
  topic: string | null;
  produce_bytes: number;
  produce_records: number;
  fetch_bytes: number;
  busiest_partition: { partition: number; broker: number; produce_bytes: number } | null;
}

interface BrokerTraffic {
  broker: number;
  cpu: number;
  produces: number;
  fsync_ms: Figure;
  wait_ms: Record<"total" | "shard" | "memory" | "disk" | "quota" | "other", number> & {
    followers: Record<string, number>;
  };
}

/** The response of each route. A `:name` is filled in from the query. */
interface Responses {
  overview: Overview;
  history: TimeSeries;
  brokers: Brokers;
  shards: { brokers: { id: number; error: string | null; shards: Shard[] }[] };
  traffic: {
    summary: { kind: string; what: string }[];
    unmeasured: string[];
    clients: ClientTraffic[];
    topics: TopicTraffic[];
    brokers: BrokerTraffic[];
  };
  topics: Page<Topic>;
  "topics/:topic": { topic: Topic; partitions: Page<Partition> };
  "topics/:topic/settings": { settings: Setting[] };
  "topics/:topic/readers": Page<{ group: string; committed: Int64 }>;
  "topics/:topic/:partition/:offset": { record: LogRecord; batch: Batch };
  groups: Page<Group> & { incomplete: string | null };
  group: GroupDescription;
  "group/reset": ResetPlan;
  transactions: Page<Transaction> & { sampled_at: number; incomplete: string | null };
  "transactions/hanging": { checked_partitions: number; errors: string[]; hanging: Page<HangingTransaction> };
}

interface Resource<Value> {
  value?: Value;
  error?: import("./api.js").ApiError;
}
