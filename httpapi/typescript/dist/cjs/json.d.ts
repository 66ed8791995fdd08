export declare function stringify(value: unknown): string;
export declare function parse(text: string): any;
/** Returns a value as a node would get it, so that the caller can keep changing the original. */
export declare function copy<T extends object>(value: T): T;
