export interface Options {
  /** The number of brokers, from 1 to 5. */
  brokers?: number;
  /** A file with topics, queues and schemas, as for `synod apply`. */
  apply?: string;
  /** Settings of the brokers. */
  settings?: Record<string, string>;
  /** Require SASL, and enforce the ACLs of `apply`. */
  sasl?: boolean;
  /** Require TLS, with a new CA. */
  tls?: boolean;
  /** Further flags of `synod dev`, such as `--port=19092`. */
  flags?: string[];
}

/** A kind of request that can have a fault. */
export type Request =
  "produce" | "fetch" | "commit" | "join" | "heartbeat" | "transaction" | "sqs" | "registry";

export interface Status {
  brokers: {
    id: number;
    address: string;
    state: "running" | "paused" | "isolated" | "killed";
    latency_ms: number;
  }[];
  /** The faults that wait for their request. */
  pending: string[];
}

/** A cluster on free ports. Each fault resolves when it has taken effect. */
export interface Cluster {
  /** The addresses for Kafka's clients. */
  readonly brokers: string[];
  readonly registry: string;
  readonly sqs: string;
  readonly kv: string;
  readonly http: string;
  /** With `sasl`, a super user. */
  readonly user?: string;
  readonly password?: string;
  /** With `tls`, the path of the CA's certificate. */
  readonly caFile?: string;
  /** Environment variables that lead a child process to this cluster. */
  readonly env: Record<string, string>;
  /** The faults so far, and the brokers' warnings. */
  log(): string;
  /** Stops the cluster, and deletes its data. */
  close(): Promise<void>;
  status(): Promise<Status>;
  /** The id of the broker that leads a partition. */
  leader(topic: string, partition?: number): Promise<number>;
  /** Kills a broker with SIGKILL. */
  kill(broker: number): Promise<Status>;
  /** Starts a broker again with its data, after killing it if it runs. */
  restart(broker: number): Promise<Status>;
  /** Stops a broker with SIGSTOP. */
  pause(broker: number): Promise<Status>;
  /** Continues a paused broker. */
  resume(broker: number): Promise<Status>;
  /** Cuts a broker's connections. */
  isolate(broker: number, options?: { keepClients?: boolean }): Promise<Status>;
  /** Makes another broker the leader of a partition, and returns its id. */
  moveLeader(topic: string, partition?: number, options?: { to?: number }): Promise<number>;
  /** Adds milliseconds to every round trip of clients. */
  latency(ms: number, options?: { broker?: number }): Promise<Status>;
  /** Has the next such request carried out, and its connection reset. */
  dropResponse(request: Request, options?: { operation?: string }): Promise<Status>;
  /** Has the next such requests fail with a Kafka error, or with "500" or "throttle". */
  fail(
    request: Request,
    error: string,
    options?: { topic?: string; group?: string; operation?: string; count?: number },
  ): Promise<Status>;
  /** Takes a consumer's partitions away at its next offset commit, which then fails. */
  rejectCommit(group?: string): Promise<Status>;
  /** Delivers all delayed jobs and scheduled records, and ends all backoffs and locks. */
  makeDue(): Promise<Status>;
  /** Waits until a topic has this many committed records, by default for at most 30 s. */
  waitForRecords(topic: string, count: number, options?: { timeoutMs?: number }): Promise<Status>;
  /** Waits until a group or a queue has no lag, by default for at most 30 s. */
  waitForGroup(group: string, options?: { timeoutMs?: number }): Promise<Status>;
  /** Ends all faults. */
  heal(): Promise<Status>;
  /** Ends all faults, and deletes all data. */
  reset(): Promise<Status>;
}

/** Starts a cluster. It keeps Node.js running until it is closed. */
export function start(options?: Options): Promise<Cluster>;

/** Runs a test with a cluster of its own, and prints the cluster's log if the test fails. */
export function withCluster<T>(options: Options, test: (synod: Cluster) => Promise<T>): Promise<T>;
