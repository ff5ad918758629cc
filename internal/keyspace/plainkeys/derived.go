package plainkeys

import "context"

// DerivedAgent is the gRPC user agent of a client that derives its full keys from a namespace's layout whenever it
// starts, as an import does. Unlike a client with fixed full keys, it works again after the namespace is spread.
const DerivedAgent = "miructl-derived-keys"

type derivedKey struct{}

// WithDerivedKeys makes the Go client that is opened with the result present [DerivedAgent].
func WithDerivedKeys(ctx context.Context) context.Context {
	return context.WithValue(ctx, derivedKey{}, true)
}

// HasDerivedKeys reports whether ctx comes from [WithDerivedKeys].
func HasDerivedKeys(ctx context.Context) bool { return ctx.Value(derivedKey{}) != nil }
