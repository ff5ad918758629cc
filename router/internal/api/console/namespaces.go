package console

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// namespaceList fetches and caches the list of namespaces. All browsers that have the console open share one fetch.
type namespaceList struct {
	fetching singleflight.Group
	latest   atomic.Pointer[listedNamespaces]
}

// listedNamespaces is the result of one fetch of the namespaces. It is immutable.
type listedNamespaces struct {
	at  time.Time
	all []*pdpb.NamespaceStatus
	err error
}

// namespaces lists the namespaces that the caller may see. A caller with permission to view the cluster's state sees
// all of them. Any other caller sees only the namespaces whose keys it may read.
func (c *Console) namespaces(call *call) *kvpb.ErrorDetail {
	viewer, d := call.caller.View(call.action)
	if d != nil {
		return d
	}
	visible := &pdpb.ListNamespacesResponse{}
	if len(c.config.Guard.Policy().Record().Namespaces) == 0 {
		return call.replyMessage(visible, nil)
	}
	listed := c.fetchNamespaces()
	if listed.err != nil {
		return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "the size of namespaces is unknown while no leading placement driver responds")
	}
	for _, n := range listed.all {
		switch {
		case viewer.SeesCluster():
			visible.Namespaces = append(visible.Namespaces, n)
		case viewer.SeesKey(access.NamespaceOf(n.Namespace).Prefix(), true):
			visible.Namespaces = append(visible.Namespaces, withoutClients(n))
		}
	}
	return call.replyMessage(visible, nil)
}

// withoutClients hides the names and addresses of other users.
func withoutClients(n *pdpb.NamespaceStatus) *pdpb.NamespaceStatus {
	if len(n.Usage.GetFullKeyClients()) > 0 {
		n = proto.CloneOf(n)
		n.Usage.FullKeyClients = nil
	}
	return n
}

func (c *Console) fetchNamespaces() *listedNamespaces {
	list := &c.namespaceList
	fetched, _, _ := list.fetching.Do("", func() (any, error) {
		if last := list.latest.Load(); last != nil && c.config.Now().Sub(last.at) < stateLife {
			return last, nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
		defer cancel()
		next := &listedNamespaces{err: c.config.Driver.Trouble()}
		if next.err == nil {
			response, err := c.config.Driver.ListNamespaces(ctx)
			next.all, next.err = response.GetNamespaces(), err
		}
		next.at = c.config.Now()
		list.latest.Store(next)
		return next, nil
	})
	return fetched.(*listedNamespaces)
}
