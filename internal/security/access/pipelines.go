package access

import "github.com/miruvor/miruvor/proto/pdpb"

// HasConcurrentPipelines reports whether a namespace has given up the order of pipelined Redis commands on different
// keys.
func HasConcurrentPipelines(n *pdpb.Namespace) bool {
	return n.GetSpread() && n.GetConcurrentPipelines() && !n.GetOrderedPipelines()
}
