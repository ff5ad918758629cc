package checklist_test

import (
	"errors"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/checklist"
)

// plan moves the daemons to their default ports, and returns a plan that matches them.
func (s *scene) plan() *checklist.MachinePlan {
	s.Machines.Dir = "miruvor-cluster"
	for i, host := range s.Status.Pds {
		m := bundle.Machine{Host: host, Driver: "pd-" + host}
		s.Machines.Plan.Machines = append(s.Machines.Plan.Machines, m)
		s.Status.Pds[i], s.Stores[i].Store.Addr = m.DriverAddr(), m.StoreAddr()
		s.report("placement driver at " + host).Name += ":7510"
		s.report("store at " + host).Name += ":7610"
		s.report("router at " + host).Name += ":7400"
	}
	return &s.Machines
}

// setOnRouters gives one value each to the first routers.
func (s *scene) setOnRouters(name string, values ...string) {
	for i, value := range values {
		s.report("router at " + s.Status.Routers[i].GrpcAddr).Settings.Values = map[string]string{name: value}
	}
}

var machineCases = []testCase{
	{"backup", "failed", "own disk", func(s *scene) { s.backup().Processes[0].OnOwnDisk = true }},

	{"settings", "failed", `max-access-age is not set for the router at m3, but "1h"`, func(s *scene) { s.setOnRouters("max-access-age", "1h", "1h") }},
	{"settings", "failed", "http-addr is set for the router at m1, but off", func(s *scene) { s.setOnRouters("http-addr", ":1", "off", "off") }},
	{"settings", "passed", "the same", func(s *scene) { s.setOnRouters("http-addr", ":1", ":2", ":3") }},
	{"settings", "passed", "the same", func(s *scene) { s.setOnRouters("audit-log", "/a", "/b", "/c") }},

	{"plan", "passed", "not tested", func(*scene) {}},
	{"plan", "passed", "3 machines", func(s *scene) {
		s.plan()
		s.report("router at m2:7400").Name = "router at balancer:443"
	}},
	{"plan", "unknown", "damaged", func(s *scene) { s.plan().Err = errors.New("damaged") }},
	{"plan", "failed", "give ca.pem to the clients", func(s *scene) { s.plan().Rotation.Stage = bundle.TrustBoth }},
	{"plan", "failed", "repeat miructl cluster rotate-ca --clients-ready", func(s *scene) { s.plan().Rotation.Stage = bundle.DropOld }},
	{"plan", "failed", "repeat miructl cluster add-machine m4=east", func(s *scene) {
		p := &s.plan().Plan
		p.NamedZones, p.Machines = true, append(p.Machines, bundle.Machine{Host: "m4", Zone: "east", Added: true})
	}},
	{"plan", "failed", "repeat miructl cluster move-machine m0 m1", func(s *scene) {
		s.plan().Unfinished = []bundle.Departure{{Kind: bundle.Move, Host: "m0", To: "m1"}}
	}},
	{"plan", "failed", "repeat miructl cluster retire-machine m2", func(s *scene) {
		s.plan()
		s.Stores[1].Store.State = metapb.StoreState_STORE_STATE_DRAINING
	}},
	{"plan", "failed", "store 3 at m3:7610 is not in the plan", func(s *scene) { s.plan().Plan.Machines[2].Host = "m4" }},
	{"plan", "unknown", "has none of this cluster's stores", func(s *scene) {
		machines := s.plan().Plan.Machines
		for i := range machines {
			machines[i].Host += ".primary"
		}
	}},
	{"plan", "failed", "driver at m3:7510 is not in the plan", func(s *scene) { s.plan().Plan.Machines[2].Driver = "" }},
	{"plan", "failed", "miruvor-router does not run on m3", func(s *scene) {
		s.plan()
		s.silence("router at m3:7400")
		s.Status.Routers = s.Status.Routers[:2]
	}},
	{"health", "failed", "first repeat miructl cluster retire-machine m4", func(s *scene) {
		s.plan().Unfinished = []bundle.Departure{{Kind: bundle.Retire, Host: "m4"}}
		s.Status.Details = []*pdpb.Finding{{What: "store 4 is down", Todo: "start it"}}
	}},
}
