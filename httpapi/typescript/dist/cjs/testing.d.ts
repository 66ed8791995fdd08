export interface TestNode {
    readonly url: string;
    /** Stops the node, and waits until it has removed its data. */
    readonly stop: () => Promise<void>;
}
/** `by` is a duration such as "31d", or a number of seconds. If `to` is in the past, nothing moves. */
export declare type Advance = {
    by: string | number;
    to?: never;
} | {
    to: string | Date;
    by?: never;
};
/** What startNode returns. */
export interface TemporaryNode extends TestNode {
    /** Returns the time of the test clock, which keeps running. It sends no request, and counts from the last advance(). */
    readonly now: () => Date;
    /** Moves the test clock ahead, and returns its time once everything that was due has happened. */
    readonly advance: (how: Advance) => Promise<Date>;
    /**
     * Lets the next publish, settle or refund store its event, and then throw Unavailable. With `topic`, only a call
     * with an event of that topic counts. A refund's topic is its `to`, which is usually "refund".
     */
    readonly loseNextReply: (options?: {
        topic?: string;
    }) => Promise<void>;
}
export interface TestNodeOptions {
    /** The path of a file for "oncelog apply", whose definitions the node starts with. */
    readonly apply?: string;
    /** Starts a test clock at a date such as "2030-01-15", which is in UTC unless it has an offset. */
    readonly clock?: string | Date;
}
/** Starts an empty node. It ends with stop(), or with this process. */
export declare function startNode({ apply, clock }?: TestNodeOptions): Promise<TemporaryNode>;
