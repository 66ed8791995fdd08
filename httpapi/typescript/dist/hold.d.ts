import type { Amounts, Payload, Receipt } from "./types.js";
/** An amount that is reserved for an event, until it's settled, is released or expires. */
export declare class Hold {
    #private;
    readonly eventId: string;
    /** What each meter had counted when the hold was placed or renewed, without any holds. */
    totals: Amounts;
    /** What was left of each limit then, after all holds, including this one. */
    left: Amounts;
    /** When the hold's window ends in each meter that has windows. */
    windowEnds: Record<string, Date>;
    private constructor();
    /** Publishes the estimate with these top-level fields replaced. No limit applies: the work is done. */
    settle(changes?: Payload): Promise<Receipt>;
    /** Extends the hold, and changes its estimate. If more doesn't fit, it throws OverLimit and keeps the old hold. */
    renew(changes?: Payload): Promise<void>;
    /** Ends the hold without a charge. After settle, this does nothing. */
    release(): Promise<void>;
}
