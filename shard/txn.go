package shard

import "github.com/miruvor/miruvor/shard/command"

// applyTxn compares and then runs one branch, all at one index of the log (T1).
func (m *Machine) applyTxn(c *command.Command) (Outcome, error) {
	compares, branch, otherwise := c.Parts()
	held, err := m.allHold(compares)
	if err != nil {
		return Outcome{}, err
	}
	if !held {
		branch = otherwise
	}
	start := m.savepoint()
	out, err := m.runBranch(branch, c.Atomic)
	if err == nil && !out.Applied { // T3
		m.rollBackTo(start)
		out, err = m.afterRollback(branch, out)
	}
	out.Else, out.Expiry = !held, m.state.Time
	return out, err
}

func (m *Machine) allHold(compares []command.Command) (bool, error) {
	for i := range compares {
		r, err := m.readLive(compares[i].Key)
		if err != nil || !holds(&compares[i].Condition, r) {
			return false, err
		}
	}
	return true, nil
}

// runBranch applies operations in order. Unless the outcome is Applied, the caller must roll
// them back.
func (m *Machine) runBranch(ops []command.Command, atomic bool) (Outcome, error) {
	results := make([]Outcome, len(ops))
	written, returned := m.bytesWritten, 0
	for i := range ops {
		var err error
		if op := &ops[i]; op.Kind == command.Read {
			results[i], err = m.applyRead(op)
		} else {
			results[i], err = m.applyOne(op)
		}
		returned += results[i].bytesReturned()
		switch {
		case err != nil:
			return Outcome{}, err
		case returned > command.MaxTxnReturned, m.bytesWritten-written > command.MaxOutput:
			return Outcome{Refusal: TxnTooLarge}, nil
		case atomic && !results[i].Applied:
			return Outcome{Number: int64(i), Writes: results}, nil
		}
	}
	return Outcome{Applied: true, Writes: results}, nil
}

// afterRollback replaces the results of a branch with ones from the unchanged state. A client
// must not see a record that was rolled back, because a later write gets the same version.
func (m *Machine) afterRollback(ops []command.Command, out Outcome) (Outcome, error) {
	returned := 0
	for i := range out.Writes {
		result := Outcome{Refusal: out.Writes[i].Refusal}
		var err error
		switch {
		case ops[i].Kind == command.Read:
			result, err = m.applyRead(&ops[i])
		case i == int(out.Number) && result.Refusal == 0:
			result.Previous, err = m.readLive(ops[i].Key)
			result.Existed = result.Previous != nil
			if ops[i].Condition.Guard == command.Unguarded && !ops[i].ReturnPrevious {
				result.Previous = nil // the client may lack the right to read it
			}
		}
		if err != nil {
			return Outcome{}, err
		}
		if returned += result.bytesReturned(); returned > command.MaxTxnReturned {
			return Outcome{Refusal: TxnTooLarge}, nil
		}
		out.Writes[i] = result
	}
	return out, nil
}

func (m *Machine) applyRead(c *command.Command) (Outcome, error) {
	r, err := m.readLive(c.Key)
	if r == nil {
		return Outcome{Applied: true}, err
	}
	out := Outcome{Applied: true, Existed: true, Version: r.Version, Expiry: r.Expiry, Number: int64(len(r.Value))}
	if c.ReturnPrevious {
		out.Previous = r
	}
	return out, nil
}

// readLive returns the record of a key, nil if it is absent or has expired (R34).
func (m *Machine) readLive(key []byte) (*Record, error) {
	r, err := m.read(key)
	if err != nil || r == nil || r.expired(m.state.Time) {
		return nil, err
	}
	return r, nil
}
