export declare const LINES = "application/x-ndjson";
