package command

import (
	"errors"
	"fmt"
)

// MajoritySync is the stage of a shard's replicated rule that a leader acknowledges and shows only what a majority of
// the voters have synced (R96). The rule is in the log because a recovery must know what every earlier leader did, and
// the plan for the durability says only what stores do now.
//
// The numbers are stored, and equal those of metapb.MajoritySync.
type MajoritySync uint8

const (
	// MajorityOff leaves it to each leader's plan what the leader waits for.
	MajorityOff MajoritySync = iota
	// MajorityOn binds every leader, whatever its plan says. A recovery relies on this stage alone.
	MajorityOn
	// MajorityEnding still binds the leaders, but a recovery no longer relies on it. MajorityOff follows once a
	// majority has synced this stage, so that no recovery can find MajorityOn after a leader has relaxed.
	MajorityEnding
)

// Command returns the command that sets the stage.
func (s MajoritySync) Command() Command { return Command{Kind: SetMajoritySync, Number: int64(s)} }

// MayFollow reports whether a shard can go from the given stage to s.
func (s MajoritySync) MayFollow(old MajoritySync) bool { return s != MajorityOff || old != MajorityOn }

func (s MajoritySync) String() string {
	switch s {
	case MajorityOff:
		return "off"
	case MajorityOn:
		return "on"
	case MajorityEnding:
		return "ending"
	}
	return fmt.Sprintf("stage %d", uint8(s))
}

func (c *Command) checkSetMajoritySync() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("setting the majority sync takes no key, condition or session, and returns nothing")
	}
	if c.Number < int64(MajorityOff) || c.Number > int64(MajorityEnding) {
		return fmt.Errorf("the majority sync has no stage %d", c.Number)
	}
	return nil
}
