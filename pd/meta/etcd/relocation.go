package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/datadir"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// etcd stores the addresses of its members, and ignores the configured ones after its first start. A copy of a
// member's directory would therefore call the original's peers, and take the place of that member (R69). So a start
// first compares the stored and the configured addresses. If they differ:
//
//   - The only member of an etcd keeps its data.
//   - Members that all have new addresses begin a new etcd. Its first leader imports the former keys.
//   - One of several members gives up its data and joins again, if --initial-cluster has its new address and the
//     member at the old address is dead.
//   - Any other member with a new address does not start.

const (
	// relocationName is the file that holds a Relocation. It exists until the driver has recorded the relocation in
	// etcd.
	relocationName = "relocation.json"
	// formerName is the directory that keeps the files of the former etcd, in case the change of addresses was a
	// mistake.
	formerName = "member.former"
	// copyName is the file that marks a directory as a copy, once its original has been seen running. A supervisor
	// keeps restarting a refused copy, which would otherwise take the original's place when the original next
	// reboots.
	copyName = "copy"
)

// Relocation says that the member's directory was last used at another address.
type Relocation struct {
	// NewEtcd is set if the member has started without its data. The field Keys then holds the keys of the former
	// etcd.
	NewEtcd bool               `json:"new_etcd,omitempty"`
	Keys    []*mvccpb.KeyValue `json:"keys,omitempty"`
}

// Relocation returns the relocation that the driver has yet to record, or nil.
func (s *Server) Relocation() *Relocation { return s.relocation.Load() }

// FinishRelocation removes the file of the pending relocation. Call it once the relocation is recorded in etcd.
func (s *Server) FinishRelocation() error {
	if err := os.Remove(filepath.Join(s.place.Name(), relocationName)); err != nil {
		return err
	}
	s.relocation.Store(nil)
	return s.place.Sync()
}

// relocate prepares the locked directory for the configured addresses, and returns the pending relocation, if
// any. Each step can be repeated after a crash.
func (c Config) relocate(ctx context.Context) (*Relocation, error) {
	pending, err := c.readRelocation()
	if err != nil || c.isNew() {
		return pending, err
	}
	self, members, err := readMembers(c.Dir)
	if err != nil {
		// If the files are damaged, etcd reports that when it starts.
		c.Log.Warn("cannot tell whether this placement driver has a new address", "cause", err)
	}
	if self == nil || hasAddr(self.PeerURLs, c.advertised(c.PeerAddr)) || hasAddr(self.ClientURLs, c.advertised(c.ClientAddr)) {
		return pending, nil
	}
	next := &Relocation{NewEtcd: len(members) > 1}
	if next.NewEtcd {
		if err := c.checkAllNew(self, members); err != nil {
			if c.Alone || !c.listsOwnAddr() {
				return nil, err
			}
			return nil, c.moveOne(ctx, self)
		}
		if next.Keys, err = readKeys(c.Dir); err != nil {
			return nil, fmt.Errorf("read the former etcd in %s: %w", c.Dir, err)
		}
	}
	c.Log.Warn("this placement driver has a new address, and may be a clone; it uses no recorded address of another process", "former", self.PeerURLs)
	return next, c.beginRelocation(next)
}

func (c Config) readRelocation() (r *Relocation, err error) {
	path := filepath.Join(c.Dir, relocationName)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; replace this placement driver (docs/operations/placement-driver.md)", path, err)
	}
	return r, nil
}

// hasAddr reports whether any of the URLs matches the address. A URL with a wildcard host matches every host.
func hasAddr(urls []string, addr string) bool {
	host, port, _ := net.SplitHostPort(addr)
	return slices.ContainsFunc(urls, func(text string) bool {
		u, err := url.Parse(text)
		return err == nil && u.Port() == port && (u.Hostname() == host || isWildcard(u.Hostname()))
	})
}

// checkAllNew checks the flags of a member that begins a new etcd at a new address. The flags must list no address of
// a former member, because the new etcd would call that address. A list with only this member also requires --alone.
func (c Config) checkAllNew(self *membership.Member, former []*membership.Member) error {
	configured, err := c.members()
	if err != nil {
		return err
	}
	isFormer := func(m member) bool {
		return slices.ContainsFunc(former, func(f *membership.Member) bool { return hasAddr(f.PeerURLs, m.addr) })
	}
	if c.Alone == (len(configured) == 1) && !slices.ContainsFunc(configured, isFormer) {
		return nil
	}
	return fmt.Errorf("%s belongs to the placement driver at %v, one of %d, and this one is at %s: "+
		"to move one driver, put its new address into --initial-cluster; "+
		"for a copy of the whole cluster, list only new addresses in --initial-cluster, or give --initial-cluster= --alone (docs/operations/volume-snapshots.md)",
		c.Dir, self.PeerURLs, len(former), c.advertised(c.PeerAddr))
}

// moveOne handles a member that has a new address while the other members keep theirs. It sets the member's files
// aside, so that the member joins again at the new address. This requires that the other members serve without this
// member, which proves that they have all committed data.
func (c Config) moveOne(ctx context.Context, self *membership.Member) error {
	mark := filepath.Join(c.Dir, copyName)
	isCopy := fmt.Errorf("%w: %s is a copy of the placement driver that was running at %s: to replace that one, stop it and empty this directory; "+
		"for a copy of the whole cluster, list only new addresses in --initial-cluster "+
		"(docs/operations/volume-snapshots.md)", ErrTaken, c.Dir, firstAddr(self.PeerURLs))
	if _, err := os.Stat(mark); err == nil {
		return isCopy
	}
	switch err := c.await(ctx, func() error { return c.checkReplaceable(ctx, self.Name) }); {
	case errors.Is(err, ErrTaken):
		return errors.Join(isCopy, durable.WriteFile(mark, nil, 0o600))
	case err != nil:
		return fmt.Errorf("move this placement driver from %s to %s: %w", firstAddr(self.PeerURLs), c.advertised(c.PeerAddr), err)
	}
	c.Log.Info("this placement driver has a new address, and joins the others again", "former", self.PeerURLs)
	if err := os.RemoveAll(filepath.Join(c.Dir, relocationName)); err != nil {
		return err
	}
	return c.setAside()
}

// checkReplaceable fails unless the peers in --initial-cluster serve a cluster, and no member with the given name
// runs in that cluster.
func (c Config) checkReplaceable(ctx context.Context, name string) error {
	listed, err := c.members()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	endpoints, err := c.findServing(ctx, c.askPeers(ctx, listed))
	if err != nil {
		return err
	}
	client, err := Dial(endpoints, c.TLS, c.Log)
	if err != nil {
		return err
	}
	defer client.Close()
	list, err := client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, m := range list.Members {
		if m.Name == name {
			return c.checkDead(ctx, client, list.Header.ClusterId, m)
		}
	}
	return nil
}

func (c Config) beginRelocation(r *Relocation) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(c.Dir, relocationName), text, 0o600); err != nil || !r.NewEtcd {
		return err
	}
	return c.setAside()
}

// setAside moves etcd's files to the directory formerName, so that etcd next starts as a new member.
func (c Config) setAside() error {
	former := filepath.Join(c.Dir, formerName)
	if err := errors.Join(os.RemoveAll(former), os.RemoveAll(filepath.Join(c.Dir, copyName))); err != nil {
		return err
	}
	if err := os.Rename(datadir.ToMemberDir(c.Dir), former); err != nil {
		return err
	}
	return durable.MkdirAll(datadir.ToSnapDir(c.Dir), 0o700)
}
