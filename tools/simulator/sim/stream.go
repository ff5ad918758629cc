package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// stream is one of a store's to a driver. A store has one at a time, as the
// product's client sees to. What comes on it comes in order, or it breaks; a
// driver may still hear what was sent before, but the store hears nothing more
// of a stream that it gave up. The next may lead to a driver that has been
// replaced and does not know.
type stream struct {
	node     *node
	life     int
	driver   *driver
	identity *pdpb.RegisterRequest
	session  cluster.Session
	// asked: the store has said who it is; heeded: it has heard the answer, and
	// tells what it has.
	asked, heeded bool
	broken        bool
	// When the last report and the last answer arrive.
	report, answer Time
}

// report tells a driver what the store has, if one is to be found.
func (n *node) report() {
	if s := n.stream; s != nil && (s.life != n.life || s.driver.dead || s.driver.deaf || n.mute) {
		s.breaks()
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
	n.stream = &stream{node: n, life: n.life, driver: d, identity: n.identity()}
}

func (n *node) identity() *pdpb.RegisterRequest {
	boot := n.local.Boot
	return &pdpb.RegisterRequest{
		Cluster: uint64(clusterID), Store: uint64(n.id), Boot: boot.Boot, Nonce: boot.Nonce, DirectoryId: n.local.Identity.DirectoryId,
		NewestLevel: uint32(n.newest),
	}
}

// driverFor is the driver that a store finds, nil if none.
func (p *pd) driverFor() *driver {
	d := p.newest()
	if w := p.world; !p.settling && (w.network.wild || p.moving) && w.odds(0.3) {
		d = p.drivers[len(p.drivers)-1-w.rng.IntN(min(3, len(p.drivers)))]
	}
	if d.dead || d.deaf {
		return nil
	}
	return d
}

func (s *stream) breaks() {
	s.broken = true
	if s.node.stream == s {
		s.node.stream = nil
	}
}

// fragile reports whether streams break and tarry.
func (s *stream) fragile() bool {
	w := s.node.world
	return w.network.wild && !w.pd.settling
}

// send says who the store is, and when that was answered, what it has.
func (s *stream) send() {
	w, d := s.node.world, s.driver
	if !s.heeded {
		s.introduce()
		return
	}
	report := &pdpb.StoreReport{Full: true, Replicas: s.node.store.Report()}
	w.pd.learn(report.Replicas)
	for _, r := range report.Replicas {
		s.node.names[ident.PeerID(r.Peer)] = true
	}
	s.report = max(s.report, w.now+w.between(50*microsecond, w.shape.latency))
	w.after(s.report-w.now, func() {
		if !d.dead {
			d.hear(s, report)
		}
	})
	if s.fragile() && w.odds(0.05) {
		s.breaks()
	}
}

func (s *stream) introduce() {
	if s.asked {
		return
	}
	s.asked = true
	w, d := s.node.world, s.driver
	w.after(w.between(50*microsecond, w.shape.latency), func() {
		if !d.dead {
			d.meet(s)
		}
	})
}

// meet takes in who a store is, and tells it the term.
func (d *driver) meet(s *stream) {
	session, err := d.view.Connect(s.identity)
	if err != nil {
		if d.leads() && s.life == s.node.life {
			d.pd.world.fail("placement driver %d does not know store %v: %v", d.number, s.node.id, err)
		}
		s.breaks()
		return
	}
	s.session = session
	s.reply(&pdpb.Orders{Term: d.number})
}

// hear takes in a report, and answers it.
func (d *driver) hear(s *stream, report *pdpb.StoreReport) {
	if err := d.view.Hear(s.session, report, d.pd.world.wallTime()); err != nil {
		s.breaks() // a later stream or life speaks for the store
		return
	}
	d.heard[s.node.id] = true
	s.reply(&pdpb.Orders{Term: d.number, Orders: d.view.Orders(s.session), Level: uint32(d.view.Level())})
}

// reply sends the orders, and perhaps a copy that loses its way for a while.
func (s *stream) reply(o *pdpb.Orders) {
	w := s.node.world
	o = proto.CloneOf(o)
	delay := w.between(50*microsecond, w.shape.latency)
	if s.fragile() && len(o.Orders) > 0 {
		if w.odds(0.02) {
			delay = w.between(10*millisecond, 1500*millisecond)
		}
		if w.odds(0.02) {
			w.after(w.between(10*millisecond, 1500*millisecond), func() { s.node.obey(s.life, o) })
		}
	}
	s.answer = max(s.answer, w.now+delay)
	w.after(s.answer-w.now, func() {
		if s.broken {
			return
		}
		s.node.obey(s.life, o)
		if !s.heeded && s.node.life == s.life && s.node.up() {
			s.heeded = true
			s.send()
		}
	})
}

// obey has a life of the store carry out orders.
func (n *node) obey(life int, o *pdpb.Orders) {
	if !n.up() || n.life != life || !n.store.AcceptsTerm(o.Term) {
		return
	}
	n.store.NoteClusterLevel(level.Of(o.Level))
	for _, each := range o.Orders {
		n.store.Order(each)
	}
	n.kick()
}
