export declare const BATCH_EVENTS = 1000;
export declare const BATCH_BYTES: number;
