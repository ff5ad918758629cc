package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// stream is a store's heartbeat stream to a driver. As in pd/client, a store has one stream at a time, and messages
// arrive in order. After a stream breaks, the driver may still receive earlier reports, but the store receives
// nothing. The next stream may reach a deposed driver.
type stream struct {
	node        *node
	incarnation int
	driver      *driver
	identity    *pdpb.RegisterRequest
	session     cluster.Session
	// The store first sends its identity. It sends reports only after the driver has accepted the identity.
	identitySent, accepted bool
	broken                 bool
	// These are the scheduled arrival times of the latest report and the latest answer. A new message never gets an
	// earlier time than the previous one, so messages arrive in order.
	report, answer Time
}

// report sends the store's report if it can reach a driver.
func (n *node) report() {
	if s := n.stream; s != nil && (s.incarnation != n.incarnation || s.driver.dead || s.driver.unreachable || n.mute) {
		s.disconnect()
	}
	if !n.up() || n.mute {
		return
	}
	if n.stream == nil && !n.world.pd.reachesForeign(n) {
		n.openStream()
	}
	if n.stream != nil {
		n.stream.send()
	}
}

func (n *node) openStream() {
	d := n.world.pd.driverFor()
	if d == nil {
		return
	}
	n.stream = &stream{node: n, incarnation: n.incarnation, driver: d, identity: n.identity()}
}

func (n *node) identity() *pdpb.RegisterRequest {
	boot := n.local.Boot
	return &pdpb.RegisterRequest{
		Cluster: uint64(clusterID), Store: uint64(n.id), Boot: boot.Boot, Nonce: boot.Nonce, DirectoryId: n.local.Identity.DirectoryId,
		NewestLevel: uint32(n.newest),
	}
}

// driverFor returns the driver that a store reaches when it connects, or nil if it reaches none.
func (p *pd) driverFor() *driver {
	d := p.newest()
	if w := p.world; !p.settling && (w.network.faulty || p.moving) && w.odds(0.3) {
		d = p.drivers[len(p.drivers)-1-w.rng.IntN(min(3, len(p.drivers)))]
	}
	if d.dead || d.unreachable {
		return nil
	}
	return d
}

func (s *stream) disconnect() {
	s.broken = true
	if s.node.stream == s {
		s.node.stream = nil
	}
}

// fragile reports whether the simulator may currently break or delay the heartbeat streams between stores and
// drivers.
func (s *stream) fragile() bool {
	w := s.node.world
	return w.network.faulty && !w.pd.settling
}

// send sends the simulated store's next message to the driver. If the driver has not accepted the store yet, the
// message identifies the store. Otherwise it is a report on the store's replicas.
func (s *stream) send() {
	w, d := s.node.world, s.driver
	if !s.accepted {
		s.sendIdentity()
		return
	}
	s.node.stepper.Verify()
	report := &pdpb.StoreReport{Full: true, Replicas: s.node.store.Report(), Verify: s.node.store.Verifier.Report()}
	report.Stats = &pdpb.StoreStats{Durability: s.node.store.Durability.Report()}
	w.verification.observe(s.node, report.Verify)
	for _, r := range report.Replicas {
		s.node.replicaIDs[ident.PeerID(r.Peer)] = true
	}
	s.report = max(s.report, w.now+w.between(50*microsecond, w.shape.latency))
	w.after(s.report-w.now, func() {
		if !d.dead {
			d.handleReport(s, report)
		}
	})
	if s.fragile() && w.odds(0.05) {
		s.disconnect()
	}
}

func (s *stream) sendIdentity() {
	if s.identitySent {
		return
	}
	s.identitySent = true
	w, d := s.node.world, s.driver
	w.after(w.between(50*microsecond, w.shape.latency), func() {
		if !d.dead {
			d.handleConnect(s)
		}
	})
}

// handleConnect handles the start of a store's heartbeat stream. It checks the store's identity, and replies with the
// driver's term.
func (d *driver) handleConnect(s *stream) {
	session, err := d.view.Connect(s.identity)
	if err != nil {
		if d.leads() && s.incarnation == s.node.incarnation {
			d.pd.world.fail("placement driver %d does not know store %v: %v", d.number, s.node.id, err)
		}
		s.disconnect()
		return
	}
	s.session = session
	s.reply(&pdpb.Orders{Term: d.number})
}

// handleReport updates the driver's state of the cluster from a store's report, and replies with instructions for
// that store.
func (d *driver) handleReport(s *stream, report *pdpb.StoreReport) {
	if err := d.view.ApplyReport(s.session, report, d.pd.world.wallTime()); err != nil {
		s.disconnect() // a newer stream has replaced this one
		return
	}
	d.heard[s.node.id] = true
	now := d.pd.world.wallTime()
	d.verifier.ApplyReport(s.session, report.Verify, now)
	instructions := append(d.view.Instructions(s.session), d.verifier.Instructions(s.session, now)...)
	s.reply(&pdpb.Orders{Term: d.number, Orders: instructions, Level: uint32(d.view.Level()), Durability: d.view.Durability().Stored()})
}

// reply sends the driver's instructions to the store. While the network is faulty, they sometimes arrive late or
// twice.
func (s *stream) reply(o *pdpb.Orders) {
	w := s.node.world
	o = proto.CloneOf(o)
	o.Copy = w.pd.loss.copyFor(s.driver)
	delay := w.between(50*microsecond, w.shape.latency)
	if s.fragile() && len(o.Orders) > 0 {
		if w.odds(0.02) {
			delay = w.between(10*millisecond, 1500*millisecond)
		}
		if w.odds(0.02) {
			w.after(w.between(10*millisecond, 1500*millisecond), func() { s.node.execute(s.incarnation, o) })
		}
	}
	s.answer = max(s.answer, w.now+delay)
	w.after(s.answer-w.now, func() {
		if s.broken {
			return
		}
		s.node.execute(s.incarnation, o)
		if !s.accepted && s.node.incarnation == s.incarnation && s.node.up() {
			s.accepted = true
			s.send()
		}
	})
}

// execute passes instructions to the store, unless the store has restarted since they were sent or they are outdated.
func (n *node) execute(incarnation int, o *pdpb.Orders) {
	if !n.up() || n.incarnation != incarnation || o.Copy.Version <= n.world.pd.loss.lostVersion || !n.store.AcceptsTerm(o.Term) {
		return
	}
	if o.Copy.Version >= n.driverCopy.GetVersion() {
		n.driverCopy = o.Copy
	}
	n.store.NoteClusterLevel(level.Of(o.Level))
	n.store.Durability.Follow(o.Durability)
	for _, each := range o.Orders {
		if withholds := n.world.splits.withholds; withholds == nil || !withholds(each) {
			n.store.Execute(each)
		}
	}
	n.kick()
}
