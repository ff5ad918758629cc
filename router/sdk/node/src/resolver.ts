// Spreads the clients over the addresses of a host name.

import * as grpc from "@grpc/grpc-js";

const scheme = "miruvor-dns";

/** Returns the target of a channel to host:port. */
export function targetOf(address: string): string {
  grpc.experimental.registerResolver(scheme, ShuffledResolver);
  return `${scheme}:///${address}`;
}

/**
 * The DNS resolver, with its addresses in random order. The shuffle of grpc-js never puts the second address first, so
 * all clients of two routers would use one. Releases before 1.14 have another kind of listener, which stays as it is.
 */
class ShuffledResolver implements grpc.experimental.Resolver {
  readonly #dns: grpc.experimental.Resolver;

  constructor(
    target: grpc.experimental.GrpcUri,
    listener: grpc.experimental.ResolverListener,
    options: grpc.ChannelOptions,
  ) {
    const shuffling: typeof listener = (found, ...rest) =>
      listener(found.ok ? { ...found, value: shuffled(found.value) } : found, ...rest);
    const dns = { ...target, scheme: "dns" };
    this.#dns = grpc.experimental.createResolver(dns, typeof listener === "function" ? shuffling : listener, options);
  }

  static getDefaultAuthority(target: grpc.experimental.GrpcUri): string {
    return target.path;
  }

  updateResolution(): void {
    this.#dns.updateResolution();
  }

  destroy(): void {
    this.#dns.destroy();
  }
}

function shuffled<T>(items: readonly T[]): T[] {
  const ranked = items.map((item) => ({ item, rank: Math.random() }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}
