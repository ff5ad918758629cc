package schedule

import (
	"slices"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/pd/cluster"
)

// passingConditions are the conditions of a store that come and go with its load, and need no administrator.
const passingConditions = fitness.Unresponsive | fitness.Unsteady | fitness.SlowerThanOthers | fitness.WritesStalled |
	fitness.Backlog | fitness.AppliesLate

// calm returns a copy of the input in which the states that pass by themselves have passed. What the schedulers cannot
// do even then is stuck.
func calm(in Input) Input {
	survey := *in.Survey
	survey.Stores, survey.Shards = slices.Clone(survey.Stores), slices.Clone(survey.Shards)
	for at := range survey.Stores {
		survey.Stores[at].Conditions &^= passingConditions
	}
	for i := range survey.Shards {
		if sh := &survey.Shards[i]; !sh.Split.Running && in.Controller.On(sh.ID) == nil {
			calmShard(&survey, sh)
		}
	}
	in.Survey = &survey
	return in
}

// calmShard lets a shard with a live majority leave its joint configuration, elect a leader, catch up, and drop its
// former members. A voter on a draining store does not hold up the last, because it leaves too, or its own drain is stuck.
func calmShard(survey *cluster.Survey, sh *cluster.ShardInfo) {
	if all, live := sh.Voters(); 2*live <= all {
		return
	}
	sh.Joint = false
	sh.Peers = slices.DeleteFunc(slices.Clone(sh.Peers), func(p cluster.PeerInfo) bool { return !p.Votes() && !p.Learns() })
	sound := true
	for i := range sh.Peers {
		p := &sh.Peers[i]
		if !p.Live || p.Suspended || p.Stalled {
			store := survey.Store(p.Store())
			sound = sound && (!p.Votes() || (store != nil && store.Draining))
			continue
		}
		p.CaughtUp = true
		if p.Votes() && sh.Peer(sh.Leader.Store()) == nil {
			sh.Leader = p.ID
		}
	}
	if sound {
		sh.Hosts, sh.Waiting, sh.Departed = nil, nil, nil
		for i := range sh.Peers {
			sh.Hosts = append(sh.Hosts, sh.Peers[i].Store())
		}
	}
}
