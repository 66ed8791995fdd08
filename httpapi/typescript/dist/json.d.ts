/** Returns JSON as the client sends it. Unlike JSON.stringify, it accepts a bigint. */
export declare function stringify(value: unknown): string;
/** Reads what stringify has written. An integer that is too large for a number becomes a bigint. */
export declare function parse(text: string): any;
/** Returns a value as a node would get it, so that the caller can keep changing the original. */
export declare function copy<T extends object>(value: T): T;
