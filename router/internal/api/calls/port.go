package calls

import (
	"crypto/tls"
	"fmt"
	"net"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// Port is what the router gives to the listener of each protocol. A listener calls [Port.Open] once, and for each call
// [Port.RefuseSurplus], [Port.Identify], [ClaimConnection] and [Row.Admit], in this order.
type Port struct {
	Protocol   *protocol.Protocol
	Addr       string
	MaxClients int
	// Namespace is that of the clients whose credentials name none. Empty means the root.
	Namespace string

	Calls *Runner
	Guard *guard.Guard
	// Connections lists the open connections for administrators. It may be nil.
	Connections *load.Connections
	// Memory makes the listener's budgets count towards the router's limit. The zero value means that there is none.
	Memory memory.Accounts
	Listen listen.Func
}

// Open opens the port. Its connections are listed, bounded, and divided among the namespaces.
func (p Port) Open() (*listen.Limited, error) {
	l, err := p.OpenUnlimited()
	if err != nil {
		return nil, err
	}
	return listen.Limit(l, p.Guard.NewShares(p.Protocol, p.MaxClients, p.Memory)), nil
}

// OpenUnlimited is [Port.Open] for a listener that applies guard.Guard.NewShares itself.
func (p Port) OpenUnlimited() (net.Listener, error) {
	l, err := p.Listen.On(p.Addr, p.Protocol.AddrFlag)
	if err != nil {
		return nil, err
	}
	return p.Connections.Track(l, p.Protocol), nil
}

// RefuseSurplus refuses the calls of a connection that is over MaxClients. It needs the connection's own RemoteAddr.
func (p Port) RefuseSurplus(remote net.Addr) *kvpb.ErrorDetail {
	if !listen.Surplus(remote) {
		return nil
	}
	account := p.Protocol.Memory(p.Memory).Connections
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "this router has %d %s connections, its maximum%s: close some, or ask another router",
		account.Limit(int64(p.MaxClients)), p.Protocol.Title, account.Explain())
	d.RetryAfterMs = surplusRetryMS
	return d
}

// Identify returns the caller of one call, which guard.With adds to the call's context. "local" is the connection's own
// LocalAddr, and "authorization" has the form of HTTP's header. Both may be missing, and so may "secured".
//
// Identify does not block, because the credentials are checked at their first use.
func (p Port) Identify(remote fmt.Stringer, local any, secured *tls.ConnectionState, authorization string) *guard.Caller {
	caller := p.Guard.NewCaller(p.Protocol, remote)
	caller.SetDefaultNamespace(p.Namespace)
	load.AttachCaller(local, caller)
	caller.Present(secured, authorization)
	return caller
}

// ClaimConnection counts a connection towards the share of the caller's namespace, and refuses the call if that is used
// up. The first call decides the namespace. It may wait for a password to be hashed.
func ClaimConnection(caller *guard.Caller, remote net.Addr) *kvpb.ErrorDetail {
	slot := listen.SlotOf(remote)
	if slot == nil || slot.Claimed() {
		return nil
	}
	return caller.ClaimConnection(slot)
}
