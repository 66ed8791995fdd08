export interface TestNode {
    readonly url: string;
    /** Stops the node, and waits until it has removed its data. */
    readonly stop: () => Promise<void>;
}
export interface TestNodeOptions {
    /** The path of a file for "oncelog apply", whose definitions the node starts with. */
    readonly apply?: string;
}
/** Starts an empty node. It ends with stop(), or with this process. */
export declare function startNode({ apply }?: TestNodeOptions): Promise<TestNode>;
