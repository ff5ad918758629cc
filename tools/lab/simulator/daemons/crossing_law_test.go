package daemons

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// The law is that a restore or promotion that exits with 0 gives exactly the state that the primary had at the time that
// the command has printed. That time must not be before that of a state which a backup has reported as stored, and whose
// manifest is still there. A command may always fail, with two exceptions: the present must become restorable after each
// mishap, and a single backup that has exited with 0 must restore unless the test has harmed it since.

// These successes are counted.
const (
	restoredLatest    = "restore of the latest state"
	restoredEarlier   = "restore of an earlier state"
	restoredSingle    = "restore of a single backup"
	promoted          = "promotion"
	promotedAsPlanned = "planned promotion"
)

var (
	promotedUpTo = regexp.MustCompile(`up to (\S+) \(delta`)
	lastDelta    = regexp.MustCompile(`--delta \d+`)
)

// state has the type and the contents of each key that clients of the root or of the namespace see.
type state map[string]string

// closedShop is the only key of the namespace while a restore replaces it.
const closedShop = "shop/ is closed"

// era is a state of the primary, with the times between which the primary may have had it. The eras before and after a
// change overlap while it is under way.
type era struct {
	state
	from, until time.Time
}

func (c *cluster) admin(ctx context.Context) *admin.Cluster {
	anonymous := func() (access.Credentials, error) { return access.Credentials{}, nil }
	return &admin.Cluster{Endpoints: []string{c.router.Addr()}, Timeout: 10 * time.Second, Dial: c.site.network.attach(ctx, nil).dial, Credentials: anonymous}
}

// state waits until the cluster serves, and reads it. Nothing else may write to it meanwhile.
func (c *cluster) state() (s state) {
	c.t.Helper()
	c.await(time.Second, func() (err error) {
		s, err = c.readState()
		return err
	})
	return s
}

func (c *cluster) readState() (state, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	s := state{}
	listed, err := c.admin(ctx).ListNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range listed.Namespaces {
		if n.Namespace.Restoring != 0 {
			s[closedShop] = "yes"
		} else if err := c.readKeys(ctx, n.Namespace.Name, s); err != nil {
			return nil, err
		}
	}
	return s, c.readKeys(ctx, "", s)
}

func (c *cluster) readKeys(ctx context.Context, namespace string, into state) error {
	kv, err := client.Open(dial.NewContext(ctx, c.site.Dial()), c.router.Addr(), client.Options{Namespace: namespace, PlainKeys: true})
	if err != nil {
		return err
	}
	defer kv.Close()
	for r, err := range kv.Scan(ctx, client.Range{WithTypes: true}) {
		var whole client.Piece
		if err == nil && r.Type != client.TypeString {
			whole, _, err = kv.GetCollection(ctx, r.Key)
		}
		if err != nil {
			return err
		}
		into[namespace+"/"+string(r.Key)] = fmt.Sprintf("%v %s %d %s", r.Type, r.Value, len(whole.Elements), whole.Elements)
	}
	return nil
}

// differences describes the keys in which s is not as wanted.
func (s state) differences(want state) (lines []string) {
	all := maps.Clone(s)
	maps.Copy(all, want)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if s[key] != want[key] {
			lines = append(lines, fmt.Sprintf("%s is %.60q, and was %.60q", key, s[key], want[key]))
		}
	}
	return lines
}

// mustEqualPrimary fails unless the keys that begin with a prefix are those that the primary had at a time.
func (c *crossing) mustEqualPrimary(got state, at time.Time, prefix string) {
	c.t.Helper()
	differences := []string{"the primary did not exist then"}
	for _, e := range c.primary.eras {
		if at.Before(e.from.Truncate(time.Millisecond)) || (!e.until.IsZero() && at.After(e.until)) {
			continue
		}
		differences = slices.DeleteFunc(got.differences(e.state), func(line string) bool { return !strings.HasPrefix(line, prefix) })
		if len(differences) == 0 {
			c.logf("it has given the state of %s", clock(at))
			return
		}
	}
	c.t.Fatalf("the command has exited with 0, but has not given the state of %s:\n%s", clock(at), strings.Join(differences, "\n"))
}

// noteReport notes the newest state that the continuous backup has reported as restorable, and returns its time.
func (c *crossing) noteReport() (newest time.Time) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	c.primary.must(c.primary.admin(ctx).AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		for _, b := range status.GetBackups() {
			if b.Location == urlOf(chainLocation) && b.NewestMs != 0 && !b.LacksBase {
				newest = time.UnixMilli(int64(b.NewestMs))
				c.reported[chainLocation] = append(c.reported[chainLocation], newest)
			}
		}
		return err
	}))
	return newest
}

func (c *crossing) awaitBackup() {
	c.t.Helper()
	now := time.Now()
	c.retry("the continuous backup", func() bool { return c.noteReport().After(now) })
}

// mustBeNewest fails if a command has passed over a reported state. A limit that is not zero is the command's --at.
func (c *crossing) mustBeNewest(location string, printed, limit time.Time) {
	c.t.Helper()
	listed := c.bucket.deltaTimes(location)
	for _, at := range slices.Backward(c.reported[location]) {
		isThere := slices.ContainsFunc(listed, at.Equal) || (location != chainLocation && !c.bucket.isSpoiled(location))
		if isThere && at.After(printed) && (limit.IsZero() || !at.After(limit)) {
			c.t.Fatalf("the command has exited with 0 and taken the state of %s, although %s has that of %s", clock(printed), location, clock(at))
		}
	}
	if !limit.IsZero() && printed.After(limit) {
		c.t.Fatalf("the command has exited with 0 and taken the state of %s, which is after --at", clock(printed))
	}
}

// restore restores a location into a new cluster, and judges the result. It returns the printed time, or zero if the
// command has failed. A time of zero asks for the latest state.
func (c *crossing) restore(location string, at time.Time) (printed time.Time) {
	c.t.Helper()
	target := c.newCluster("")
	defer target.stop()
	command, kind := "backup restore --settings=false -o json "+urlOf(location), restoredLatest
	if location != chainLocation {
		kind = restoredSingle
	} else if !at.IsZero() {
		command, kind = command+" --at "+at.UTC().Format(time.RFC3339Nano), restoredEarlier
	}
	c.noteReport()
	out, ok := c.miructl(target, command)
	if !ok {
		return time.Time{}
	}
	printed = c.timeOfRestore(location, out)
	c.mustEqualPrimary(target.state(), printed, "")
	c.mustBeNewest(location, printed, at)
	c.tally.add(kind)
	return printed
}

// timeOfRestore takes the time from a restore's output. That of a single backup is printed by backup ls.
func (c *crossing) timeOfRestore(location, out string) time.Time {
	var restored struct{ At time.Time }
	c.primary.must(json.Unmarshal([]byte(out), &restored))
	if !restored.At.IsZero() {
		return restored.At
	}
	var listed struct{ Backups []printedBackup }
	c.primary.must(json.Unmarshal([]byte(c.insist(c.primary.cluster, "backup ls -o json "+urlOf(location))), &listed))
	if len(listed.Backups) != 1 {
		c.t.Fatalf("the restore has printed no time, and %s has no single backup: %s", location, out)
	}
	return listed.Backups[0].Cut.Time
}

type printedBackup struct{ Cut struct{ Time time.Time } }

// restorePresent fails unless a state that has all writes so far becomes restorable.
func (c *crossing) restorePresent() {
	c.t.Helper()
	now := time.Now()
	c.awaitBackup()
	c.retry("a restore of the present", func() bool { return c.restore(chainLocation, time.Time{}).After(now) })
}

// restoreEarlier asks for a time soon after one of the recent reports, which may be of a history that the primary has lost.
func (c *crossing) restoreEarlier() {
	c.t.Helper()
	reported := c.reported[chainLocation]
	at := reported[len(reported)-1-c.random.IntN(min(len(reported), 12))].Add(c.within(2 * time.Second))
	time.Sleep(time.Until(at)) // in virtual time, because --at refuses the future
	c.restore(chainLocation, at)
}

// creation is a run of backup create. Its result may be read once "ended" is closed.
type creation struct {
	location string
	ended    chan struct{}
	out      string
	ok       bool
}

// create starts a single backup that takes some seconds.
func (c *crossing) create(location string) *creation {
	run := &creation{location: location, ended: make(chan struct{})}
	c.creating = append(c.creating, run)
	c.background.Go(func() {
		defer close(run.ended)
		run.out, run.ok = c.miructl(c.primary.cluster, "backup create --cut require --rate 16KiB --s3-patience 4s -o json "+urlOf(location))
	})
	return run
}

func (c *crossing) awaitCreations() {
	for _, run := range c.creating {
		if <-run.ended; run.ok {
			var created printedBackup
			c.primary.must(json.Unmarshal([]byte(run.out), &created))
			c.reported[run.location] = append(c.reported[run.location], created.Cut.Time)
		}
	}
	c.creating = nil
}

func (c *crossing) restoreSingle() {
	c.t.Helper()
	if c.restore(c.nightly, time.Time{}).IsZero() && len(c.reported[c.nightly]) > 0 && !c.bucket.isSpoiled(c.nightly) {
		c.t.Fatalf("backup create has exited with 0, and %s has not been harmed since, but cannot be restored", c.nightly)
	}
}

// promote promotes the standby, judges the result and ends that cluster. It returns what the standby had, or nil if the
// command has failed.
func (c *crossing) promote(flags string) state {
	c.t.Helper()
	c.noteReport()
	out, ok := c.miructl(c.standby, "standby promote "+urlOf(chainLocation)+flags)
	if !ok {
		return nil
	}
	match := promotedUpTo.FindStringSubmatch(out)
	if match == nil {
		c.t.Fatalf("the promotion has exited with 0, and names no state: %s", out)
	}
	printed, err := time.Parse(time.RFC3339Nano, match[1])
	c.primary.must(err)
	got := c.standby.state()
	c.mustEqualPrimary(got, printed, "")
	c.mustBeNewest(chainLocation, printed, time.Time{})
	c.tally.add(promoted)
	c.stopStandby()
	c.standby.stop()
	c.standby = nil
	return got
}

// switchOver tries a planned promotion, which must lose nothing. The primary then accepts writes again.
func (c *crossing) switchOver() (ok bool) {
	c.t.Helper()
	if out, ready := c.miructl(c.primary.cluster, "cluster mode read-only --backup "+urlOf(chainLocation)); ready {
		if got := c.promote(" " + lastDelta.FindString(out)); got != nil {
			c.mustEqualPrimary(got, time.Now(), "")
			c.tally.add(promotedAsPlanned)
			ok = true
		}
	}
	c.insist(c.primary.cluster, "cluster mode read-write")
	return ok
}

// mustSwitchOver reloads a standby that refuses, as the manual says.
func (c *crossing) mustSwitchOver() {
	c.t.Helper()
	c.retry("the planned promotion", func() bool {
		if c.switchOver() {
			return true
		}
		c.miructl(c.standby, "standby reload --yes "+urlOf(chainLocation))
		return false
	})
}
