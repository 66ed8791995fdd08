export interface TestNode {
    readonly url: string;
    /** Stops the node, and waits until it has removed its data. */
    readonly stop: () => Promise<void>;
}
/** Starts an empty node. It ends with stop(), or with this process. */
export declare function startNode(): Promise<TestNode>;
