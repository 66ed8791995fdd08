/** A JSON object. A bigint is sent as a number, and a Date in RFC 3339. */
export declare type Payload = Record<string, any>;
/** The totals that meters must not exceed, by the meters' names. */
export declare type Limits = Record<string, number | bigint | string>;
/** Exact decimal numbers, by the names of meters or fields. */
export declare type Amounts = Record<string, string>;
/** A Date, a text such as "2026-03-01T10:15Z", or Unix time. */
export declare type Time = Date | string | number;
export declare type Names = string | readonly string[];
/**
 * Either `{ customer: "acme" }`, where a value is literal text and a list means "one of these", or
 * conditions such as `["status<400"]`.
 */
export declare type Where = Record<string, Literal | readonly Literal[]> | Names;
export declare type Literal = string | number | bigint | boolean;
/** An AbortSignal. Under that name, it would need the types of Node.js or of a browser. */
export interface Signal {
    readonly aborted: boolean;
    readonly reason?: unknown;
    addEventListener?(type: "abort", listener: () => void): void;
}
/** The AbortSignal that a handler with a time limit gets. It has its full type if Node.js's types are installed. */
export declare type HandlerSignal = typeof globalThis extends {
    AbortSignal: {
        prototype: infer Full;
    };
} ? Full : Signal;
export interface ClientOptions {
    /** The nodes' URLs. The default is ONCELOG_TARGETS, or else http://127.0.0.1:8080. */
    targets?: Names | undefined;
    /** The default comes from ONCELOG_TOKEN_FILE or ONCELOG_TOKEN. */
    token?: string | undefined;
    /** The file with the cluster's certificate. The default is ONCELOG_CA_FILE. */
    caFile?: string | undefined;
    /** The source of events that have none. The default is this machine's name. */
    source?: string | undefined;
    /** How many seconds a call can take, with all its retries. The default is 10. */
    timeout?: number | undefined;
}
export interface PublishOptions {
    /** The key that makes a retry safe. It's random by default. */
    eventId?: string | undefined;
    /** The default is the current time. */
    timestamp?: Time | undefined;
    source?: string | undefined;
    limits?: Limits | undefined;
    /** Ends the call with the signal's reason. An event may still be stored, and a hold is released. */
    signal?: Signal | undefined;
}
export interface HoldOptions extends PublishOptions {
    limits: Limits;
    /** How many seconds the hold lasts. The default is five minutes. */
    ttl?: number | string | undefined;
}
export interface RefundOptions {
    /** The refund's topic. Without it, that's "refund", and the call fails if a balance would keep the charge. */
    to?: string | undefined;
    /** Stores nothing, and returns the status "refundable" instead of "stored". */
    dryRun?: boolean | undefined;
}
/** What creating a meter would do. */
export interface MeterPreview {
    /** It's false if the meter exists. */
    differs: boolean;
    /** Describes the recent events that a balance would start to reject. It's missing if there are none. */
    rejects?: string;
    warnings: {
        code: string;
        parameter?: string;
        value?: string;
        detail: string;
    }[];
}
/** What became of a refund. `topic`, `eventId` and `id` are the refund's own, not the original's. */
export interface RefundReceipt {
    status: "stored" | "duplicate" | "refundable";
    topic: string;
    eventId: string;
    id?: number;
    /** What each meter's sum loses. It's empty if the refund has been removed since. */
    amounts: Amounts;
    /** One for each meter where the stored refund differs from the charge. */
    warnings: {
        code: string;
        detail: string;
    }[];
    /** The balances that keep the charge, because they lack the refund's topic. It's missing if there are none. */
    stillCharged?: string[];
    /** It's true for a duplicate of a refund that was erased, and missing otherwise. */
    erased?: boolean;
}
/** A whole event, with the API's field names. */
export interface NewEvent {
    topic: string;
    payload: Payload;
    event_id?: string | undefined;
    timestamp?: Time | undefined;
    source?: string | undefined;
    limits?: Limits | undefined;
}
export interface SentEvent extends NewEvent {
    event_id: string;
    timestamp: Time;
    source: string;
}
export interface StoredEvent {
    /** The position in the log. */
    id: number;
    topic: string;
    event_id: string;
    timestamp: string;
    source: string;
    /** Integers that are too large for a number are bigints. */
    payload: Payload;
    processed_at: string;
}
export interface Delivery extends StoredEvent {
    lane: number;
    attempt: number;
    /** Whether the event may already have had its effect, unless a stop interrupted it. `consume` always sets it. */
    redelivered?: boolean;
}
export interface Receipt {
    /** Only the receipts in a batch's error can be "refused" or "invalid". */
    status: "stored" | "duplicate" | "refused" | "invalid";
    eventId: string;
    /** The position of the stored event. */
    id?: number;
    /** Whether the key is stored with another payload. */
    conflict: boolean;
    /** It's true for a duplicate of an erased event, which never has a conflict, and missing otherwise. */
    erased?: boolean;
    errors: {
        pointer: string;
        detail: string;
        code?: string;
    }[];
    totals: Amounts;
    left: Amounts;
    /** The balances of a refused event, without any holds. */
    balances: Amounts;
    /** The end of the event's window in each meter of `left` that has windows. */
    windowEnds?: Record<string, Date>;
    /** Only a refused event can have it: see OverLimit. */
    retryAt?: Date;
}
/** The body of PUT /meters/{name}. */
export interface MeterDefinition {
    topics: Names;
    where?: Where | undefined;
    sum?: string | undefined;
    by?: Names | undefined;
    window?: string | undefined;
    zone?: string | undefined;
    /** The topic of grants. With it, the meter keeps a balance for each group. */
    grants?: string | undefined;
    /** A balance counts the events after this position. By default, it counts from its creation. */
    after?: number | undefined;
    /** Further functions to keep in each row, as in `{ sum: ["input", "output"], max: "ms" }`. */
    also?: Partial<Record<"sum" | "min" | "max" | "avg" | "last", Names>> | undefined;
    /** How long a row stays after its window, such as "2h". It's ignored if the meter exists. */
    keep?: string | undefined;
}
export declare type Numbers = number | bigint | string | readonly (number | bigint | string)[];
/** The body of PUT /meters/{name}/thresholds. */
export interface NewThresholds {
    /** The topic for the notices. */
    notices: string;
    /** The used share of a balance's valid allowances. On a plain meter, it needs `of`. */
    percent?: Numbers | undefined;
    /** Totals that a plain meter's row rises to. */
    total?: Numbers | undefined;
    /** Amounts that a balance falls to. */
    balance?: Numbers | undefined;
    /** The payload's field with the total that is 100%. */
    of?: string | undefined;
}
/** The thresholds that a meter has. */
export interface Thresholds extends NewThresholds {
    percent: string[];
    total: string[];
    balance: string[];
}
/** The type of `event.payload.notice`. The payload also has the meter's `by` fields. */
export interface Notice {
    meter: string;
    /** The furthest threshold of each kind that was crossed. */
    reached: {
        percent?: string;
        total?: string;
        balance?: string;
    };
    /** The position of the event that crossed it. */
    cause: number;
    /** A plain meter's total, and the start of its window. */
    total?: string;
    window?: string;
    /** How much of a balance's valid allowances is gone. */
    used?: string;
    /** The amount that is 100%. */
    of?: string;
    balance?: string;
}
export interface TotalsQuery {
    /** Accepts what retention has left, instead of failing with Trimmed or leaving out windows. */
    partial?: boolean | undefined;
    where?: Where | undefined;
    since?: Time | undefined;
    until?: Time | undefined;
    window?: string | undefined;
    empty?: boolean | undefined;
    top?: number | undefined;
    consistency?: "linearizable" | "stale" | undefined;
}
/** The parameters of GET /meters/{name}/totals. */
export interface MeterQuery extends TotalsQuery {
    /** Selects the window that contains this time, which can be "now". */
    at?: Time | undefined;
    /** Adds `held` to each row. */
    held?: boolean | undefined;
    /** Adds the functions of the meter's `also` to each row. */
    also?: boolean | undefined;
    /** Adds `usage` to each allowance. `where` must name one group of a balance. */
    usage?: boolean | undefined;
    /** With false, the selected groups are added up. */
    grouped?: boolean | undefined;
    /** Groups by these fields of the meter, and adds up its others. */
    by?: Names | undefined;
    /** Counts the different texts of these fields of the meter. Without `by`, all groups are added up. */
    distinct?: Names | undefined;
}
/** The parameters of GET /aggregate. */
export interface AggregateQuery extends TotalsQuery {
    topics?: Names | undefined;
    source?: string | undefined;
    search?: Names | undefined;
    sum?: Names | undefined;
    min?: Names | undefined;
    max?: Names | undefined;
    avg?: Names | undefined;
    p50?: Names | undefined;
    p90?: Names | undefined;
    p95?: Names | undefined;
    p99?: Names | undefined;
    distinct?: Names | undefined;
    last?: Names | undefined;
    by?: Names | undefined;
    zone?: string | undefined;
    after?: number | undefined;
    before?: number | undefined;
    log?: string | undefined;
    expect?: number | undefined;
    /** Lets `sum` skip a value that isn't a number, instead of failing. */
    skipInvalid?: boolean | undefined;
    /** The `firstId` of a Trimmed error, to accept only the removals so far. */
    whole?: number | undefined;
}
/** A row only has the fields that its query or its meter asks for. */
export interface Row {
    window?: string;
    by?: Record<string, string | null>;
    count: number;
    sum?: Amounts;
    held?: Amounts;
    min?: Record<string, string | null>;
    max?: Record<string, string | null>;
    avg?: Record<string, string | null>;
    p50?: Record<string, string | null>;
    p90?: Record<string, string | null>;
    p95?: Record<string, string | null>;
    p99?: Record<string, string | null>;
    distinct?: Record<string, number>;
    last?: Record<string, string | null>;
    balance?: string;
    credit?: string;
    /** Only if `where` names one group. */
    allowances?: Allowance[];
}
/** A part of a balance that expires. */
export interface Allowance {
    starts?: string;
    expires: string;
    granted: string;
    used: string;
    left: string;
    overage: string;
    valid: boolean;
    /** Only with `usage: true`, and not if the period's payments may have been dropped. */
    usage?: PeriodUsage;
}
/** What was used within an allowance's period, whatever paid for it. */
export interface PeriodUsage {
    total: string;
    paid_by_others: string;
    paid_by_credit: string;
    /** At most this much is missing from `total`, as after a late grant. */
    unassigned: string;
}
/** The response of a meter or an aggregation, with the API's field names. */
export interface Totals {
    rows: Row[];
    /** Doubts about the query, such as a topic without events. */
    warnings: {
        code: string;
        parameter: string;
        value: string;
        detail: string;
    }[];
    log: string;
    through: number;
    count: number;
    skipped: {
        field: string;
        count: number;
        first_id: number;
    }[];
    other_groups: number;
    removed: number;
    erased: number;
    permalink?: string;
    /** After a slow aggregation, the fields to add to the nodes' setting `columns`. It says nothing about the result. */
    missing_columns?: string[];
}
/** The parameters of GET /meters/{name}/statement. */
export interface StatementQuery {
    /** Such as "2026-12" or "last-month". The default is the current month. */
    month?: string | undefined;
    where?: Where | undefined;
    /** Only groups with a debt get a row. The totals still cover all groups. */
    debtors?: boolean | undefined;
    /** With `debtors`, keeps only this many rows, starting with the largest debt. */
    top?: number | undefined;
    consistency?: "linearizable" | "stale" | undefined;
}
/** The amounts of a month. A negative credit is a debt. */
export interface StatementFigures {
    used: string;
    refunded: string;
    unmatched_refunds: string;
    opening_credit: string;
    credit_granted: string;
    paid_by_credit: string;
    closing_credit: string;
    opening_allowances: string;
    allowances_granted: string;
    paid_by_allowances: string;
    expired: string;
    closing_allowances: string;
}
export interface StatementRow extends StatementFigures {
    by?: Record<string, string | null>;
}
/** The sums of all groups that `where` selects. `closing_credit` is `outstanding_credit` minus `debts`. */
export interface StatementTotals extends StatementFigures {
    groups: number;
    debtors: number;
    outstanding_credit: string;
    debts: string;
}
/** One month of a balance, with the API's field names. */
export interface Statement {
    log: string;
    month: string;
    zone: string;
    /** Whether the month has ended, so that its figures are final. */
    closed: boolean;
    /** The month has the positions after `after`, up to and including `through`. */
    after: number;
    through: number;
    rows: StatementRow[];
    totals: StatementTotals;
}
/** The parameters of GET /meters/{name}/history. */
export interface HistoryQuery {
    where?: Where | undefined;
    after?: number | undefined;
    before?: number | undefined;
    order?: "id" | "-id" | undefined;
    limit?: number | undefined;
    consistency?: "linearizable" | "stale" | undefined;
}
/** One event, with the credit and the balance right after it. */
export interface HistoryLine {
    id: number;
    topic: string;
    event_id: string;
    timestamp: string;
    kind: "grant" | "usage" | "refund";
    /** Only the grant of an allowance has these two. */
    starts?: string;
    expires?: string;
    amount: string;
    paid_by_credit: string;
    paid_by_allowances: string;
    credit: string;
    balance: string;
}
/** The events of one group of a balance. */
export interface History {
    log: string;
    through: number;
    /** Whether `limit` has left out lines. */
    more: boolean;
    lines: HistoryLine[];
}
/** Accepts the lines that remain if events were removed or erased. */
export interface PartialHistoryQuery extends HistoryQuery {
    partial: boolean | undefined;
}
declare type RunningFigure = "paid_by_credit" | "paid_by_allowances" | "credit" | "balance";
/** Like HistoryLine, but without the figures that are unknown. */
export interface PartialHistoryLine extends Omit<HistoryLine, RunningFigure>, Partial<Pick<HistoryLine, RunningFigure>> {
    /** The balance may have skipped this grant. */
    uncertain?: true;
}
/** A history that may lack events. If it's complete, it has all figures, and none of the optional fields. */
export interface PartialHistory extends Omit<History, "lines"> {
    partial?: true;
    /** No event is missing after this position. */
    missing_through?: number;
    /** The credit right after `missing_through`, if it's known. */
    brought_forward?: string;
    lines: PartialHistoryLine[];
}
/** The parameters of GET /events. */
export interface EventsOptions {
    topics?: Names | undefined;
    eventId?: string | undefined;
    source?: string | undefined;
    where?: Where | undefined;
    search?: Names | undefined;
    lists?: boolean | undefined;
    since?: Time | undefined;
    until?: Time | undefined;
    zone?: string | undefined;
    order?: "id" | "-id" | "timestamp" | "-timestamp" | undefined;
    /** The most events in all. */
    limit?: number | undefined;
    consistency?: "linearizable" | "stale" | undefined;
    log?: string | undefined;
    /** Accepts what retention has left, instead of failing with Trimmed. */
    partial?: boolean | undefined;
    whole?: number | undefined;
    before?: number | undefined;
    /** A position, or "last" for only new events. */
    after?: number | "last" | undefined;
    /** Keeps waiting for new events. */
    follow?: boolean | undefined;
    /** Ends the iteration. */
    signal?: Signal | undefined;
}
/** Selects one page of events. */
export interface PageOptions extends Omit<EventsOptions, "after" | "limit" | "follow" | "signal"> {
    after?: number | undefined;
    /** The most events in the page. The default is 100. */
    limit?: number | undefined;
    /** The previous page's cursor. Leave it out for the first page. */
    cursor?: string | null | undefined;
}
export interface Page {
    events: StoredEvent[];
    /** Leads to the next page. Only the last page has none. */
    cursor: string | undefined;
}
/** The settings of PUT /consumers/{name}. An existing consumer keeps those that you leave out. */
export interface ConsumeOptions {
    topics?: Names | undefined;
    source?: string | undefined;
    where?: Where | undefined;
    key?: string | undefined;
    lanes?: number | undefined;
    after?: number | "last" | undefined;
    leaseSeconds?: number | undefined;
    maxAttempts?: number | undefined;
    delaySeconds?: number | undefined;
    /** Allows settings with which the consumer loses events, such as fewer topics. */
    changeTopics?: boolean | undefined;
    /** After this many seconds, an attempt has failed, and the handler's signal is aborted. */
    timeout?: number | undefined;
    /** With false, the worker takes no settings, and waits until the consumer exists. */
    create?: boolean | undefined;
    /** Makes the worker finish the event in progress, give back the others, and return. */
    signal?: Signal | undefined;
}
/** The response of GET /consumers/{name}, with the API's field names. */
export interface Consumer {
    name: string;
    done: number;
    /** Only counts the events that are due. */
    lag: number;
    postponed: number;
    failing: number;
    dead: number;
    topics?: string[];
    source?: string;
    where?: string[];
    key?: string;
    lanes: number;
    lease_seconds: number;
    max_attempts?: number;
    delay_seconds?: number;
    next_due_at?: string;
    paused_at?: string;
    blocked?: string;
    failures?: Record<string, unknown>[];
    claims?: Record<string, unknown>[];
}
/** What a consumer has done with one event. */
export interface Job {
    id: number;
    state: "waiting" | "claimed" | "postponed" | "failing" | "dead" | "done";
    /** How often the event has failed. */
    attempts: number;
    /** Explains the last failure. */
    reason?: string;
    due_at?: string;
}
export {};
