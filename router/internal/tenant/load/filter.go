package load

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/shard/command"
)

// maxFilterBytes bounds the size of a filter on connections. It is large enough for the longest client name and key.
const maxFilterBytes = 2<<10 + command.MaxKey

// filter is a validated ClientFilter, which selects connections. It does not check the field Router, because a call
// that names a router is sent only to that router. Service.eachClient checks the key.
type filter struct {
	*loadpb.ClientFilter

	ip   netip.Addr
	port uint16 // zero matches any port
	key  uint64 // the hash of the keyName, or zero for any
}

func parseFilter(given *loadpb.ClientFilter) (filter, error) {
	f := filter{ClientFilter: given}
	if proto.Size(given) > maxFilterBytes {
		return f, invalid("the filter has more than %d bytes: no connection has such names", maxFilterBytes)
	}
	// Refuse unknown conditions, because a filter that ignored them would match too many connections.
	if len(given.ProtoReflect().GetUnknown())+len(given.GetKey().ProtoReflect().GetUnknown()) > 0 {
		return f, invalid("the filter has a field that this router does not know: upgrade the router, or leave the field out")
	}
	if names := protocol.NamesWithKeys(); f.GetProtocol() != "" && !slices.Contains(names, f.GetProtocol()) {
		last := len(names) - 1
		return f, invalid("there is no protocol %.64q: choose %s or %s", f.GetProtocol(), strings.Join(names[:last], ", "), names[last])
	}
	if k := f.GetKey(); k != nil {
		if len(k.Prefix) == 0 && !k.IsPrefix {
			return f, invalid("the filter's key is empty: give a key, or leave the field out")
		}
		name := nameFrom(k)
		f.key = name.hash()
	}
	if f.GetAddr() == "" {
		return f, nil
	}
	if a, err := netip.ParseAddrPort(f.Addr); err == nil && a.Port() != 0 {
		f.ip, f.port = a.Addr().Unmap(), a.Port()
		return f, nil
	}
	ip, err := netip.ParseAddr(f.Addr)
	if err != nil {
		return f, invalid("%.64q is not a client's address: give an IP address, such as 10.0.0.7 or 10.0.0.7:51234", f.Addr)
	}
	f.ip = ip.Unmap()
	return f, nil
}

func (f filter) matches(c *loadpb.Client) bool {
	allows := func(want, got string) bool { return want == "" || want == got }
	return allows(f.GetProtocol(), c.Protocol) && allows(f.GetUser(), c.User) && allows(f.GetName(), c.Name) && f.matchesAddr(c.Addr)
}

func (f filter) matchesAddr(addr string) bool {
	if !f.ip.IsValid() {
		return true
	}
	a, err := netip.ParseAddrPort(addr)
	return err == nil && a.Addr().Unmap() == f.ip && (f.port == 0 || a.Port() == f.port)
}

// describe returns the fields that are set, for the audit log.
func (f filter) describe() string {
	var fields []string
	for _, field := range [][2]string{
		{"router", f.GetRouter()},
		{"protocol", f.GetProtocol()},
		{"addr", f.GetAddr()},
		{"user", f.GetUser()},
		{"name", f.GetName()},
		{"etcd", f.GetKey().GetEtcd()},
	} {
		if name, value := field[0], field[1]; value != "" {
			fields = append(fields, fmt.Sprintf("%s %q", name, value))
		}
	}
	if k := f.GetKey(); k != nil {
		fields = append(fields, fmt.Sprintf("%s %.64q", kindOf(k), k.Prefix))
	}
	return strings.Join(fields, ", ")
}

func invalid(format string, args ...any) error {
	return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, format, args...)
}
