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

// etcd stores the addresses of its members, and ignores the configured ones after its first start. A process on a
// copy of a member's directory would therefore call the original's peers, and take the original's place (R69). So
// each start first compares the stored addresses with the configured ones. If they differ, there are four cases:
//
//   - If etcd has only this member, the member keeps its data.
//   - If all members have new addresses, they bootstrap a new etcd. Its first leader imports the old etcd's keys.
//   - If only this member has a new address, it gives up its data and joins again. --initial-cluster must list the
//     new address, and the member at the old address must be dead.
//   - In any other case, the member does not start.

const (
	// relocationName is the file that notes a change of this member's address, as a Relocation. It exists until the
	// driver has recorded the change in etcd.
	relocationName = "relocation.json"
	// formerName is the directory that keeps a driver's old etcd files when the driver starts over as a new member.
	// That happens after a change of address, for example. The files are kept in case they are needed after all.
	formerName = "member.former"
	// copyName is a marker file that keeps a driver from starting on a copied data directory. The driver writes it on
	// discovering that the directory's original owner is still running. Without the marker, a later start could
	// succeed while the owner is rebooting, and take the owner's place in etcd.
	copyName = "copy"
)

// Relocation records that this etcd member has started at a different address than before, because its data directory
// was moved or copied.
type Relocation struct {
	// NewEtcd is set if the change of address required a new, empty etcd. Keys then holds the contents of the old
	// etcd, which the leading driver imports into the new one.
	NewEtcd bool               `json:"new_etcd,omitempty"`
	Keys    []*mvccpb.KeyValue `json:"keys,omitempty"`
}

// Relocation describes this member's move to a new address. It returns nil if the member has not moved, or if the
// driver has already recorded the move in etcd.
func (s *Server) Relocation() *Relocation { return s.relocation.Load() }

// FinishRelocation removes the file that notes a change of this member's address. Call it once the change is recorded
// in etcd.
func (s *Server) FinishRelocation() error {
	if err := os.Remove(filepath.Join(s.place.Name(), relocationName)); err != nil {
		return err
	}
	s.relocation.Store(nil)
	return s.place.Sync()
}

// relocate prepares the data directory if this member has moved to a new address since its last run. The result
// describes a move that the driver must still record in etcd, or is nil. The caller must hold the directory's lock. A
// call that was interrupted by a crash can safely be repeated.
func (c Config) relocate(ctx context.Context) (*Relocation, error) {
	pending, err := c.readRelocation()
	if err != nil || c.isNew() {
		return pending, err
	}
	self, members, err := readMembers(c.Dir)
	if err != nil {
		// Only warn here. If the files are damaged, etcd reports that when it starts.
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

// If all etcd members move to new addresses, they bootstrap a new etcd and import the old data. checkAllNew fails
// unless every address in --initial-cluster is new. With an old address in the list, the new etcd would contact a
// member of the old one. If the list has only this member, the flag --alone is required too.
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

// moveOne handles the case that only this etcd member has a new address. It waits until the other members have a
// quorum without this one, which proves that they hold all committed writes. It then sets this member's files aside,
// so that the member starts empty and joins again.
func (c Config) moveOne(ctx context.Context, self *membership.Member) error {
	mark := filepath.Join(c.Dir, copyName)
	isCopy := fmt.Errorf("%w: %s is a copy of the placement driver that was running at %s: to replace that one, stop it and move this directory away; "+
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

// checkReplaceable checks that this process may replace the named member. The peers in --initial-cluster must have a
// working cluster, and the named member must not be running in it.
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
