const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const digits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const time = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const dateAndTime = new Intl.DateTimeFormat("en", { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });

export function count(n: number): string {
  return n < 10_000 ? whole.format(n) : short.format(n);
}

export function rate(perSecond: number): string {
  return count(perSecond < 10 ? Math.round(perSecond * 10) / 10 : Math.round(perSecond));
}

export function plural(n: number, noun: string): string {
  return `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
}

export function size(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${digits.format(power === 0 ? Math.round(bytes) : bytes / 1024 ** power)} ${units[power]}`;
}

export function duration(ms: number): string {
  if (ms === 0) return "0";
  if (ms < 1) return `${digits.format(ms * 1000)} µs`;
  if (ms < 1000) return `${digits.format(ms)} ms`;
  if (ms < 10_000) return `${digits.format(ms / 1000)} s`;
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${Math.round(ms / 86_400_000)} days`;
}

export function percent(fraction: number): string {
  return `${digits.format(fraction * 100)} %`;
}

export function clock(ms: number): string {
  return time.format(ms);
}

export function dateAndClock(ms: number): string {
  return dateAndTime.format(ms);
}

export function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

export function sum<T>(items: T[], of: (item: T) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}

export function most<T>(items: T[], of: (item: T) => number): number {
  return items.reduce((highest, item) => Math.max(highest, of(item)), 0);
}
