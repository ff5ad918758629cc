package daemons

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// event is something that happens to the primary. It fails the test unless it takes effect.
type event struct {
	name   string
	happen func(*crossing)
}

func primaryEvents() []event {
	return []event{
		{"a rollback", func(c *crossing) { c.rollBack(c.primary.snapshot()) }},
		// The second of these repeats the recoveries of the first, in another history.
		{"a rollback to the start", func(c *crossing) { c.rollBack(c.primary.first) }},
		{"a rollback to the start", func(c *crossing) { c.rollBack(c.primary.first) }},
		{"a forced recovery", (*crossing).forceRecovery},
		{"a power failure", func(c *crossing) { c.change(c.primary.losePower) }},
		{"a power failure without syncs", (*crossing).loseUnsynced},
		{"a restore of the namespace", func(c *crossing) { c.replaceShop(c.random.IntN(2) == 0) }},
		{"a split", (*crossing).split},
		{"a spreading", (*crossing).spread},
	}
}

// primary is the cluster that is backed up, with every state that it has had.
type primary struct {
	*cluster
	// eras has the oldest state first. The last one has no end.
	eras []era
	// first holds the volumes from before the first round.
	first volumes
	// shop is a Redis client of the namespace with that name, and logs in with the token.
	shop   *redistest.Conn
	token  string
	writes int
}

// volumes are snapshots of the disks of the placement driver and the stores, all of one moment.
type volumes struct {
	dirs  map[*machine]string
	state state
}

const (
	// listElements are enough for a list to have nodes, so that deltas hold only its edits.
	listElements = 1500
	// ballastBytes exceed the burst of --rate, so that a single backup lasts into an event.
	ballastBytes = 80 << 10
)

func startPrimary(c *crossing) *primary {
	p := &primary{cluster: startCluster(c.t, c.site, layout{stores: 3, shards: 2})}
	c.insist(p.cluster, "namespace create shop")
	c.insist(p.cluster, "user add shop --namespace shop --role readwrite --no-password")
	words := strings.Fields(c.insist(p.cluster, "token create shop app"))
	p.token = words[slices.IndexFunc(words, access.IsToken)]
	p.connect()
	list := []string{"rpush", "list"}
	for i := range listElements {
		list = append(list, fmt.Sprintf("element-%08d", i))
	}
	for _, conn := range []*redistest.Conn{p.redis, p.shop} {
		p.send(conn, list...)
		p.send(conn, strings.Fields("mset k0 a k1 a k2 a k3 a k4 a k5 a k6 a k7 a")...)
	}
	p.send(p.redis, "set", "ballast", strings.Repeat("b", ballastBytes))
	p.eras = []era{{state: p.state(), from: time.Now()}}
	return p
}

func (p *primary) connect() {
	p.state()
	for _, conn := range []**redistest.Conn{&p.redis, &p.shop} {
		opened, err := p.site.Dial()(p.t.Context(), p.router.layout.redisAddr)
		p.must(err)
		*conn = redistest.Over(p.t, opened)
	}
	p.send(p.shop, "auth", p.token)
}

func (p *primary) send(conn *redistest.Conn, command ...string) {
	p.t.Helper()
	if answer := conn.Do(command...); strings.HasPrefix(answer, "-") {
		p.t.Fatalf("%.60s: %s", strings.Join(command, " "), answer)
	}
}

func (p *primary) present() state { return p.eras[len(p.eras)-1].state }

// change records the state after an action that takes the primary there in one step.
func (c *crossing) change(action func()) {
	p, began := c.primary, time.Now()
	action()
	after := p.state()
	p.eras[len(p.eras)-1].until = time.Now()
	p.eras = append(p.eras, era{state: after, from: began})
}

// work writes for a while, and at least once.
func (c *crossing) work(d time.Duration) {
	for end := time.Now().Add(d); ; {
		c.write()
		time.Sleep(c.within(600 * time.Millisecond)) // in virtual time
		if time.Now().After(end) {
			c.noteReport()
			return
		}
	}
}

// write sends one atomic command. No value is written twice, so two histories share none.
func (c *crossing) write() {
	p := c.primary
	p.writes++
	value, rank := fmt.Sprint("v", p.writes), c.random.IntN(listElements/2)
	key := func() string { return fmt.Sprint("k", c.random.IntN(16)) }
	commands := []string{
		fmt.Sprintln("mset", key(), value, key(), value, key(), value),
		fmt.Sprintln("mset", key(), value, "new-"+value, value),
		fmt.Sprintln("del", key(), key()),
		fmt.Sprintln("lset list", rank, value),
		fmt.Sprintln("lpush list", value, value),
		fmt.Sprintln("rpop list 2"),
		fmt.Sprintln("hset hash", key(), value),
		fmt.Sprintln("zadd ranks", rank, value),
		fmt.Sprintln("del hash ranks"),
	}
	conn := []*redistest.Conn{p.redis, p.shop}[c.random.IntN(2)]
	c.change(func() { p.send(conn, strings.Fields(commands[c.random.IntN(len(commands))])...) })
}

// diverge gives both lists and some strings a history that a loss can take, and lets the backup see it.
func (c *crossing) diverge() {
	p := c.primary
	for _, conn := range []*redistest.Conn{p.redis, p.shop} {
		c.change(func() { p.send(conn, "lpush", "list", fmt.Sprint("doomed-", p.writes)) })
		c.change(func() { p.send(conn, "set", fmt.Sprint("doomed-", p.writes), "1") })
	}
	c.work(2 * time.Second)
}

// workDuring repeats a command until it succeeds, and writes meanwhile.
func (c *crossing) workDuring(command string) {
	c.retry(command, func() bool {
		ended := make(chan bool, 1)
		c.background.Go(func() {
			_, ok := c.miructl(c.primary.cluster, command)
			ended <- ok
		})
		for len(ended) == 0 {
			c.write()
			time.Sleep(c.within(300 * time.Millisecond)) // in virtual time
		}
		return <-ended
	})
}

func (p *primary) snapshot() volumes {
	v, dir := volumes{dirs: map[*machine]string{}, state: p.present()}, p.t.TempDir()
	for _, m := range append([]*machine{p.driver}, p.stores...) {
		v.dirs[m] = filepath.Join(dir, filepath.Base(m.dir))
		p.must(m.Snapshot(v.dirs[m]))
	}
	return v
}

// restartOn reboots machines, each with its snapshot if it has one.
func (p *primary) restartOn(v volumes, machines []*machine, discardLog bool) {
	p.kill(machines)
	for _, m := range machines {
		if copied, found := v.dirs[m]; found {
			p.must(errors.Join(os.RemoveAll(m.dir), os.CopyFS(m.dir, os.DirFS(copied))))
		}
		p.must(errors.Join(m.Reboot(), m.Start(discardLog)))
	}
}

func (p *primary) mustBeBackAt(v volumes) {
	if differences := p.present().differences(v.state); len(differences) > 0 {
		p.t.Fatalf("the primary is not back at its snapshots: %v", differences)
	}
}

// rollBack returns all machines to their snapshots. No process knows of a later state, so the shards recover by themselves.
func (c *crossing) rollBack(v volumes) {
	p := c.primary
	c.diverge()
	c.change(func() {
		p.restartOn(v, p.machines(), false)
		p.connect()
	})
	p.mustBeBackAt(v)
}

var recoveryAdvice = regexp.MustCompile(`shard recover (\d+)`)

// forceRecovery returns only the stores to their snapshots. The placement driver notices that, and an administrator must
// accept the loss for each shard.
func (c *crossing) forceRecovery() {
	p := c.primary
	v, forced := p.snapshot(), 0
	c.diverge()
	c.change(func() {
		p.restartOn(v, p.stores, true)
		c.retry("the forced recovery", func() bool {
			for _, m := range p.stores {
				if !m.Running() { // The first start learns that the directory is an old copy.
					p.must(m.Start(true))
				}
			}
			health, _ := c.miructl(p.cluster, "cluster health")
			for _, advice := range recoveryAdvice.FindAllStringSubmatch(health, -1) {
				if err := p.miructl(c.t.Context(), advice[0]+" --commit --confirm", "lose writes of shard "+advice[1]); err == nil {
					c.logf("the recovery of shard %s is forced", advice[1])
					forced++
				}
			}
			_, err := p.readState()
			return err == nil
		})
	})
	p.mustBeBackAt(v)
	if forced == 0 {
		c.t.Fatal("no recovery had to be forced")
	}
}

// loseUnsynced cuts the power while the stores acknowledge writes before they sync them.
func (c *crossing) loseUnsynced() {
	c.insist(c.primary.cluster, "config set wal.sync interval --yes")
	c.diverge()
	c.write()
	c.change(c.primary.losePower)
	c.insist(c.primary.cluster, "config set wal.sync always --yes")
}

// replaceShop puts the namespace back in place, from a backup that no mishap strikes.
func (c *crossing) replaceShop(spread bool) {
	p, dir := c.primary, c.t.TempDir()
	var created printedBackup
	p.must(json.Unmarshal([]byte(c.insist(p.cluster, "backup create --cut require -o json "+dir)), &created))
	c.diverge()
	closed := era{state: maps.Clone(p.present()), from: time.Now()}
	maps.DeleteFunc(closed.state, func(key, _ string) bool { return strings.HasPrefix(key, "shop/") })
	closed.state[closedShop] = "yes"
	c.change(func() {
		c.insist(p.cluster, fmt.Sprintf("backup restore %s --namespace shop --replace --yes --allow-incomplete --spread=%t", dir, spread))
		p.connect()
	})
	closed.until = time.Now()
	p.eras = slices.Insert(p.eras, len(p.eras)-1, closed)
	c.mustEqualPrimary(p.present(), created.Cut.Time, "shop/")
}

func (c *crossing) split() {
	var listed struct{ Shards []struct{ ID uint64 } }
	c.primary.must(json.Unmarshal([]byte(c.insist(c.primary.cluster, "shard ls -o json")), &listed))
	c.workDuring(fmt.Sprint("shard split --yes --wait ", listed.Shards[c.random.IntN(len(listed.Shards))].ID))
}

func (c *crossing) spread() {
	status, err := c.primary.admin(c.t.Context()).NamespaceStatus(c.t.Context(), "shop")
	c.primary.must(err)
	if status.Namespace.Spread {
		c.replaceShop(false)
	}
	c.workDuring("namespace spread shop --yes")
}
