package operation

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// Plan returns the steps that move a shard's replicas from one set of stores (a Layout) to another. New members join
// as learners first. One joint change then promotes them and removes the old members. The number of voters thus never
// falls below that of the smaller Layout.
//
// A majority of the voters must be live after every step. In a joint configuration, this applies to both the old and
// the new voters. If that is impossible, Plan fails and says why.
func Plan(from, to Layout, live func(ident.StoreID) bool) ([]Step, error) {
	if err := check(from, to, live); err != nil {
		return nil, err
	}
	p := planner{from: from, to: to, live: live, leader: from.Leader}
	for _, s := range slices.Concat(minus(to.Voters, from.Voters), minus(to.Learners, from.Learners)) {
		if !from.Has(s) {
			p.steps = append(p.steps, AddLearner{s})
		}
	}
	if err := p.exchange(); err != nil {
		return nil, err
	}
	if to.Leader != 0 && to.Leader != p.leader {
		p.steps = append(p.steps, TransferLeader{To: to.Leader})
	}
	return p.steps, nil
}

func check(from, to Layout, live func(ident.StoreID) bool) error {
	switch {
	case from.Leader == 0:
		return fmt.Errorf("the shard has no leader")
	case len(to.Voters) == 0:
		return fmt.Errorf("no voter would be left")
	case to.Leader != 0 && !slices.Contains(to.Voters, to.Leader):
		return fmt.Errorf("store %v cannot lead: it is not a voter", to.Leader)
	case to.Leader != 0 && to.Leader != from.Leader && !live(to.Leader):
		return fmt.Errorf("store %v cannot lead: it is not live", to.Leader)
	case !majority(from.Voters, live):
		return fmt.Errorf("no majority of the voters %v lives", from.Voters)
	}
	for _, s := range to.Learners {
		if slices.Contains(to.Voters, s) || slices.Contains(from.Voters, s) {
			return fmt.Errorf("store %v cannot be a voter and a learner", s)
		}
	}
	for _, s := range minus(slices.Concat(to.Voters, to.Learners), slices.Concat(from.Voters, from.Learners)) {
		if !live(s) {
			return fmt.Errorf("store %v is not live", s)
		}
	}
	for _, s := range minus(to.Voters, from.Voters) {
		if !live(s) {
			return fmt.Errorf("the learner on store %v is not live", s)
		}
	}
	if !majority(to.Voters, live) {
		return fmt.Errorf("no majority of %v would live", to.Voters)
	}
	return nil
}

type planner struct {
	from, to Layout
	live     func(ident.StoreID) bool
	leader   ident.StoreID // the store that leads after the steps planned so far
	steps    []Step
}

// exchange plans the steps that promote the new voters and remove the old members. A leader that is to leave
// transfers its leadership first. If it removed itself, the shard would have no leader until the others noticed.
func (p *planner) exchange() error {
	promote := minus(p.to.Voters, p.from.Voters)
	remove := minus(slices.Concat(p.from.Voters, p.from.Learners), slices.Concat(p.to.Voters, p.to.Learners))
	if len(promote)+len(remove) == 0 {
		return nil
	}
	if !slices.Contains(remove, p.leader) {
		p.change(promote, remove)
		return nil
	}
	if transferee := p.transferee(remove); transferee != 0 {
		p.transfer(transferee, remove)
		p.change(promote, remove)
		return nil
	}
	// The leader is leaving, and no current voter can take over. So promote the new voters first, transfer the
	// leadership to one of them, and only then remove the old members.
	if len(promote) == 0 {
		return fmt.Errorf("store %v leads, and no other live voter stays", p.leader)
	}
	if grown := slices.Concat(p.from.Voters, promote); !majority(grown, p.live) {
		return fmt.Errorf("no majority of %v would live", grown)
	}
	p.change(promote, nil)
	transferee := promote[0]
	if slices.Contains(promote, p.to.Leader) {
		transferee = p.to.Leader
	}
	p.transfer(transferee, remove)
	p.change(nil, remove)
	return nil
}

// transferee picks the store that takes over from a leaving leader: a live voter that stays, preferably the leader of
// the target layout. It returns zero if there is none.
func (p *planner) transferee(remove []ident.StoreID) ident.StoreID {
	stay := slices.DeleteFunc(minus(p.from.Voters, remove), func(s ident.StoreID) bool { return !p.live(s) })
	switch {
	case slices.Contains(stay, p.to.Leader):
		return p.to.Leader
	case len(stay) > 0:
		return stay[0]
	}
	return 0
}

func (p *planner) change(promote, remove []ident.StoreID) {
	p.steps = append(p.steps, Change{Promote: promote, Remove: remove})
}

func (p *planner) transfer(to ident.StoreID, away []ident.StoreID) {
	p.steps = append(p.steps, TransferLeader{To: to, Away: away})
	p.leader = to
}

func majority(voters []ident.StoreID, live func(ident.StoreID) bool) bool {
	n := 0
	for _, v := range voters {
		if live(v) {
			n++
		}
	}
	return 2*n > len(voters)
}
