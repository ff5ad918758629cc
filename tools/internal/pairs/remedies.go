package pairs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The remedies, as the manual lists them.
const (
	mountVolume    = "mount the volume"
	recoverDriver  = "pd recover"
	approveReplace = "store replace"
	discardLog     = "--copied-raft-log=discard"
	forceRecovery  = "shard recover"
	removeStore    = "store remove"
	newStore       = "add a store"
	discardCopy    = "kept discard"
	checkWrites    = "check the last writes"
)

// remedy is a piece of advice from cluster health that the simulated administrator can recognize and follow.
// The administrator knows the machines and their volumes, but not which faults were injected.
type remedy struct {
	name string
	// pattern is a regular expression for a health issue, written as "problem => advice". Its first capture group is
	// passed to the function in the field follow.
	pattern string
	follow  func(t *trial, text string) error
}

// remedies lists the remedies in the order in which they are tried, the harmless ones first.
func remedies() []remedy {
	return []remedy{
		{recoverDriver, "=> .*`miructl (pd recover)`", recoverRecords},
		{mountVolume, `=> .*start stores? (` + idList + `)`, mountStores},
		{mountVolume, `^store (\d+) .*=> .*(?:is it running|its current data directory)`, mountStores},
		{approveReplace, "=> .*`miructl (store replace \\d+)`", command},
		{newStore, `=> .*(add a store)`, addMissingStore},
		{discardLog, `^store (\d+) .*=> .*--copied-raft-log=discard`, startWithoutLog},
		{forceRecovery, `=> .*miructl (shard recover \d+)`, commit},
		{removeStore, "=> .*`miructl (store remove \\d+)`", command},
		{discardCopy, "=> .*`miructl (kept backup .*`miructl kept discard [^`]+)`", saveAndDiscard},
		// This remedy is harmless, but comes last so that trials also try to recover with the wrong volume in place.
		{mountVolume, `^store (\d+) .*=> if it has a wrong or old volume`, undoRemount},
	}
}

const idList = `\d+(?:(?:, ?| and )\d+)*`

var (
	number     = regexp.MustCompile(`\d+`)
	newCluster = regexp.MustCompile(`of cluster (\w+), .* stop its stores, and start the drivers with empty directories`)
	// deadStores matches the store IDs that a command's output tells the administrator to declare dead.
	deadStores = regexp.MustCompile(`(?:declare stores?|--dead) (` + idList + `)`)
)

var errMounted = errors.New("a store that the command misses has got its volume back instead")

// followHealth follows the advice of `miructl cluster health`. It finds the first remedy that works, and applies that
// remedy to every issue that recommends it.
func (t *trial) followHealth() (followed bool) {
	status, err := t.status()
	if err != nil {
		return false
	}
	for _, r := range remedies() {
		pattern := regexp.MustCompile("(?s)" + r.pattern)
		for _, issue := range status.Details {
			match := pattern.FindStringSubmatch(issue.What + " => " + issue.Todo)
			if match == nil {
				continue
			}
			err := r.follow(t, match[1])
			t.logf("the administrator tries %q (%s): %v", r.name, match[1], err)
			if errors.Is(err, errMounted) {
				return true
			}
			followed = followed || err == nil
		}
		if followed {
			t.outcome.note(r.name)
			return true
		}
	}
	return false
}

func command(t *trial, line string) error { return t.miructl(strings.Fields(line)...) }

// recoverRecords runs the command that rebuilds the placement driver's records. A store with an empty volume may have
// formed a new cluster with the empty placement driver. In that case the store and the driver first get empty volumes
// again, as the command's preview advises.
func recoverRecords(t *trial, line string) error {
	// A preview that reports an obstacle fails, but only its text matters here.
	preview, _ := t.miructlWith("", strings.Fields(line))
	match := newCluster.FindStringSubmatch(preview)
	if match == nil {
		return commit(t, line)
	}
	for _, h := range t.stores {
		if fmt.Sprintf("%016x", ownerOf(h.dir).Cluster) != match[1] {
			continue
		}
		if err := t.mount(h, ""); err != nil {
			return err
		}
		h.unmounted = h.unmounted[:len(h.unmounted)-1] // that volume is of no use to this cluster
		h.parked = true
		defer func() { h.parked = false }()
	}
	if err := t.mount(t.driver, ""); err != nil {
		return err
	}
	for {
		t.pass(remedyTakes)
		if err := commit(t, line); !errors.Is(err, errMounted) {
			return err
		}
	}
}

// commit previews a recovery command, and then runs the command with --commit and the flags that the preview asks
// for.
func commit(t *trial, line string) error {
	// A preview that reports an obstacle fails, but only its text matters here.
	preview, _ := t.miructlWith("", strings.Fields(line))
	var dead []string
	for _, match := range deadStores.FindAllStringSubmatch(preview, -1) {
		dead = append(dead, number.FindAllString(match[1], -1)...)
	}
	if ids := strings.Join(dead, ","); ids != "" {
		if mountStores(t, ids) == nil {
			t.outcome.note(mountVolume)
			return errMounted
		}
		line += " --dead " + ids
		preview, _ = t.miructlWith("", strings.Fields(line)) // if the preview fails, so does the real command
	}
	if strings.Contains(preview, "--allow-open") {
		line += " --allow-open"
	}
	return command(t, line+" --commit")
}

// mountStores gives each of the listed stores its original volume back, which is the store's oldest unmounted volume.
// Each machine gets its volume back at most once.
func mountStores(t *trial, ids string) error {
	err := errors.New("no such volume is unmounted")
	for _, h := range t.stores {
		if h.gone || h.remounted || len(h.unmounted) == 0 || !slices.Contains(number.FindAllString(ids, -1), fmt.Sprint(storeOn(h.unmounted[0]))) {
			continue
		}
		h.remounted, h.parked = true, false
		if err = t.mount(h, h.unmounted[0]); err != nil {
			break
		}
	}
	return err
}

// undoRemount applies to a store that got its original volume back and cannot start on it. It mounts the volume that
// the store ran on in the meantime.
func undoRemount(t *trial, id string) error {
	for _, h := range t.stores {
		if h.gone || !h.remounted || len(h.unmounted) == 0 {
			continue
		}
		if previous := h.unmounted[len(h.unmounted)-1]; fmt.Sprint(storeOn(previous)) == id {
			err := t.mount(h, previous)
			h.unmounted = nil // the administrator has now tried both volumes
			return err
		}
	}
	return errors.New("the store has run on no other volume")
}

// addMissingStore adds a machine, but only to replace a machine that is lost or whose store is banned.
func addMissingStore(t *trial, _ string) error {
	ctx, cancel := context.WithTimeout(t.ctx, callTimeout)
	defer cancel()
	list, err := t.load.pd.ListStores(ctx)
	if err != nil {
		return err
	}
	lost := func(h *host) bool {
		return h.gone || slices.ContainsFunc(list.Stores, func(s *pdpb.StoreStatus) bool {
			return s.Store.Id == storeOn(h.dir) && s.Store.State == metapb.StoreState_STORE_STATE_REMOVED && !s.Store.Replaced
		})
	}
	if left := slices.DeleteFunc(slices.Clone(t.stores), lost); len(left) >= Stores {
		return errors.New("no machine is missing")
	}
	return t.addStore()
}

func startWithoutLog(t *trial, id string) error {
	for _, h := range t.stores {
		if fmt.Sprint(storeOn(h.dir)) == id && !h.discardLog {
			h.discardLog = true
			return t.kill(h)
		}
	}
	return errors.New("no such store lacks the flag")
}

// saveAndDiscard runs the first and the last command in a piece of advice. The first command backs data up, and the
// last discards that data. A discard is allowed to delete the last copy of a write. From here on, the ledger
// therefore no longer expects to find the writes that the cluster does not serve.
func saveAndDiscard(t *trial, text string) (err error) {
	quoted := strings.Split(text, "`")
	save, line := strings.Fields(quoted[0]), strings.TrimPrefix(quoted[len(quoted)-1], "miructl ")
	if t.ledger.discarded, err = t.load.unserved(); err != nil {
		return err
	}
	if save[len(save)-1], err = os.MkdirTemp(t.dir, "backup-"); err != nil {
		return err
	}
	// Damaged data cannot be saved, so go on to discard it.
	if err := t.miructl(save...); err != nil && !strings.Contains(err.Error(), "damaged") {
		return err
	}
	return command(t, line)
}
