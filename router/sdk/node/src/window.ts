interface Waiter {
  cost: number;
  admit(): void;
}

/** Admits calls in the order of their arrival, while those in flight cost less than the capacity. */
export class Window {
  #room: number;
  readonly #waiters = new Set<Waiter>();
  // A new iterator would step over all the waiters that were deleted since the set last shrank.
  #order?: Iterator<Waiter>;

  constructor(capacity: number) {
    this.#room = capacity;
  }

  tryEnter(cost: number): boolean {
    if (this.#room <= 0) return false;
    this.#room -= cost;
    return true;
  }

  /** Returns false if the time has passed first. */
  waitToEnter(cost: number, ms: number): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = setTimeout(
        () => {
          this.#waiters.delete(waiter);
          resolve(false);
        },
        Math.max(0, ms),
      );
      const admit = () => {
        clearTimeout(timer);
        resolve(true);
      };
      const waiter = { cost, admit };
      this.#waiters.add(waiter);
    });
  }

  leave(cost: number): void {
    this.#room += cost;
    while (this.#room > 0 && this.#waiters.size > 0) {
      this.#order ??= this.#waiters.values();
      const waiter: Waiter = this.#order.next().value;
      this.#waiters.delete(waiter);
      this.#room -= waiter.cost;
      waiter.admit();
    }
    if (this.#waiters.size === 0) this.#order = undefined;
  }
}
