package plainkeys

import "context"

// By these gRPC user agents, miructl tells a router where its keys come from. Only their clients may write the record of a
// namespace's libraries. An agent grants no permission.
const (
	// DerivedAgent is for a client that derives its full keys from a namespace's layout whenever it starts, as a restore or
	// an import does. Unlike a client with fixed full keys, it works again after the namespace is spread.
	// The agent implies [KeysHeader].
	DerivedAgent = "miructl-derived-keys"
	// LoadAgent is for a client that writes the keys of a file, which may be the output of a scan.
	LoadAgent = "miructl-loaded-keys"
)

type agentKey struct{}

// WithAgent makes the Go client that is opened with the result present a user agent.
func WithAgent(ctx context.Context, agent string) context.Context {
	return context.WithValue(ctx, agentKey{}, agent)
}

// AgentOf returns what was passed to [WithAgent], or "".
func AgentOf(ctx context.Context) string {
	agent, _ := ctx.Value(agentKey{}).(string)
	return agent
}
