/** One month of a subscription. `expires` is the start of the next period. */
export interface Period {
    /** 0 for the first period, and negative before it. */
    number: number;
    starts: Date;
    expires: Date;
}
/**
 * Returns the monthly period that contains `at`, for a subscription that began at `firstDay`.
 *
 * `zone` is a name such as "Europe/Berlin". Each period starts on the day and at the time that its clock showed at
 * `firstDay`, without fractions of a second. A month that lacks this day uses its last one. If the clock repeats that
 * time, the first one counts. If it jumps from 02:00 to 03:00, then 02:30 becomes 03:30.
 */
export declare function period(firstDay: Date, at: Date, zone: string): Period;
