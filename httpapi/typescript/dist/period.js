// The monthly periods of a subscription.
import { Invalid } from "./errors.js";
const DAY = 86400000;
/**
 * Returns the monthly period that contains `at`, for a subscription that began at `firstDay`.
 *
 * `zone` is a name such as "Europe/Berlin". Each period starts on the day and at the time that its clock showed at
 * `firstDay`, without fractions of a second. A month that lacks this day uses its last one. If the clock repeats that
 * time, the first one counts. If it jumps from 02:00 to 03:00, then 02:30 becomes 03:30.
 */
export function period(firstDay, at, zone) {
    for (const [name, time] of Object.entries({ firstDay, at })) {
        if (!Number.isFinite(time?.getTime?.()))
            throw new Invalid(`${name} must be a valid Date, not "${time}"`);
    }
    const offsetAt = offsetsOf(zone);
    const first = 1000 * Math.floor(firstDay.getTime() / 1000);
    // The UTC fields of such a Date are what the zone's clock shows.
    const wallOf = (time) => new Date(time + offsetAt(time));
    const monthOf = (wall) => 12 * wall.getUTCFullYear() + wall.getUTCMonth();
    const firstWall = wallOf(first);
    // The first period starts on time even in the second of two repeated hours.
    const start = (n) => new Date(n === 0 ? first : instantOf(addMonths(firstWall, n), offsetAt));
    // This begins a month ahead, because a clock that is set back after midnight can show the old month again.
    let number = monthOf(wallOf(at.getTime())) - monthOf(firstWall) + 1;
    while (start(number) > at)
        number--;
    return { number, starts: start(number), expires: start(number + 1) };
}
function addMonths(wall, n) {
    const later = new Date(wall);
    later.setUTCMonth(wall.getUTCMonth() + n + 1, 0); // the last day of the wanted month
    return later.setUTCDate(Math.min(wall.getUTCDate(), later.getUTCDate()));
}
// A skipped or repeated time gets the offset from before the change.
function instantOf(wall, offsetAt) {
    const [before, after] = [offsetAt(wall - DAY), offsetAt(wall + DAY)];
    return wall - ([before, after].find((offset) => offsetAt(wall - offset) === offset) ?? before);
}
function offsetsOf(zone) {
    let format;
    try {
        // Without String, a missing zone would mean this machine's.
        format = new Intl.DateTimeFormat("en-US", { timeZone: String(zone), timeZoneName: "longOffset" });
    }
    catch {
        throw new Invalid(`unknown zone "${zone}": use a name such as "Europe/Berlin"`);
    }
    return (time) => {
        const [, sign, hours = 0, minutes = 0, seconds = 0] = /GMT(.)(\d+):(\d+):?(\d*)/.exec(format.format(time)) ?? [];
        const offset = 1000 * (3600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
        return sign === "+" ? offset : -offset;
    };
}
