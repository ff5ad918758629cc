package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// These constants describe how State and Configuration are stored. If the stored format is too new for this build,
// loading returns an error.
const (
	// StateFormat is the newest format of an encoded State. Every encoding begins with its format (u8). Each format
	// appends fields to the previous one:
	//   - 1: Generation (u32), then Applied.Index, Applied.Term, Sequence and Time (each u64).
	//   - 2: LastLeader.Term and LastLeader.Leader (each u64). This format is written at the first feature level.
	//   - 3: VersionBase (u64) and Level (u16). This format is written if Mode has never been set.
	//   - 4: Mode. This format is written if the time has never been reset.
	//   - 5: the fields of LastReset (each u64), which come before Mode. This format is written if there has never been a gate.
	//   - 6: GateEpoch and the length of Gates (each u64), and Gates, which also come before Mode.
	//
	// Format 7 is written only while there is a freeze. It has the length of Freezes (uvarint), Freezes, and then the state in an earlier format.
	// Format 8 is written unless MajoritySync is off. It has that stage (u8), and then the state in an earlier format.
	StateFormat         = majorityStateFormat
	majorityStateFormat = 8
	frozenStateFormat   = 7
	// confFormat is the first byte of an encoded Configuration. These uvarints follow: Index, Fence.Term,
	// Fence.Number, len(Departed), and each replica ID in Departed. The raftpb.ConfState comes last.
	confFormat  = 1
	stateBytes6 = stateBytes5 + 2*8
	stateBytes5 = stateBytes + 3*8
	stateBytes  = stateBytes2 + 8 + 2
	stateBytes2 = 1 + 4 + 6*8
	stateBytes1 = 1 + 4 + 4*8
)

// State is the machine's metadata. It is written in the same batch as the effects of the applied entries, so a crash
// cannot separate the two (R3).
type State struct {
	Generation uint32
	Applied    raftlog.Position
	Sequence   uint64     // the number of writes so far, from which versions are computed
	Time       uint64     // the highest time in the header of any entry applied since LastReset, in ms
	LastLeader LastLeader // the last known leader in this generation
	// Level is the shard's feature level. A command's effect depends on it, never on the binary's version (L3).
	Level level.Level
	// VersionBase is an offset: adding State.Sequence to it gives the version of the newest write. It is zero in a
	// shard that was created at the first feature level. Such a shard derives the offset from its generation instead.
	VersionBase uint64
	// Mode says whether the shard is read-write, read-only or a standby (B12).
	Mode      command.Mode
	LastReset TimeReset
	Gates     command.Gates
	// GateEpoch is the highest epoch that any gate has had, also one that is gone (G3).
	GateEpoch uint64
	// Freezes has those in force at Time. The children of a split inherit none.
	Freezes command.Freezes
	// MajoritySync says what the shard's leaders must wait for (R96). It outlives recoveries, and children inherit it.
	MajoritySync command.MajoritySync
}

// setMajoritySync reports whether the shard now has the stage.
func (s *State) setMajoritySync(next command.MajoritySync) bool {
	if next.MayFollow(s.MajoritySync) {
		s.MajoritySync = next
	}
	return s.MajoritySync == next
}

// LastLeader names the leader that proposed the most recently applied entry, and that leader's term. The ID comes
// from the entry's header, since only leaders propose (R4).
//
// A recovery needs this if a store is missing. The last leader may hold acknowledged writes that no other store has,
// so the recovery must wait for that leader (R22).
type LastLeader struct {
	Term   uint64
	Leader ident.PeerID
}

func (s State) encode() []byte {
	b := make([]byte, 0, 2+stateBytes)
	if s.MajoritySync != command.MajorityOff {
		b = append(b, majorityStateFormat, byte(s.MajoritySync))
	}
	if s.Freezes != "" {
		b = binary.AppendUvarint(append(b, frozenStateFormat), uint64(len(s.Freezes)))
		b = append(b, s.Freezes...)
	}
	formatAt := len(b)
	b = append(b, 6)
	b = binary.LittleEndian.AppendUint32(b, s.Generation)
	for _, v := range []uint64{s.Applied.Index, s.Applied.Term, s.Sequence, s.Time, s.LastLeader.Term, uint64(s.LastLeader.Leader)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	if s.Level <= level.First {
		b[formatAt] = 2
		return b
	}
	b = binary.LittleEndian.AppendUint64(b, s.VersionBase)
	b = binary.LittleEndian.AppendUint16(b, uint16(s.Level))
	switch r := s.LastReset; {
	case s.GateEpoch != 0:
		for _, v := range []uint64{r.FromMs, r.ToMs, r.Version, s.GateEpoch, uint64(len(s.Gates))} {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
		b = append(b, s.Gates...)
	case r != TimeReset{}:
		b[formatAt] = 5
		for _, v := range []uint64{r.FromMs, r.ToMs, r.Version} {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
	case s.Mode == command.Mode{}:
		b[formatAt] = 3
		return b
	default:
		b[formatAt] = 4
	}
	return s.Mode.AppendTo(b)
}

func parseState(b []byte) (State, error) {
	if err := keys.CheckFormat(b, StateFormat); err != nil {
		return State{}, fmt.Errorf("state: %w", err)
	}
	switch b[0] {
	case majorityStateFormat:
		return parseMajorityState(b)
	case frozenStateFormat:
		return parseFrozenState(b)
	}
	want := [...]int{1: stateBytes1, 2: stateBytes2, 3: stateBytes, 4: stateBytes, 5: stateBytes5, 6: stateBytes6}[b[0]]
	if len(b) < want || (len(b) > want && b[0] < 4) {
		return State{}, fmt.Errorf("state: %d bytes instead of %d", len(b), want)
	}
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(b[5+8*i:]) }
	s := State{
		Generation: binary.LittleEndian.Uint32(b[1:]),
		Applied:    raftlog.Position{Index: field(0), Term: field(1)},
		Sequence:   field(2),
		Time:       field(3),
		Level:      level.First,
	}
	if b[0] > 1 {
		s.LastLeader = LastLeader{Term: field(4), Leader: ident.PeerID(field(5))}
	}
	if b[0] > 2 {
		s.VersionBase, s.Level = field(6), level.Level(binary.LittleEndian.Uint16(b[stateBytes-2:]))
		if s.Level <= level.First {
			return State{}, fmt.Errorf("state: level %d in format %d", s.Level, b[0])
		}
	}
	if b[0] > 4 {
		r := parser{rest: b[stateBytes:]}
		s.LastReset = TimeReset{FromMs: r.uint64(), ToMs: r.uint64(), Version: r.uint64()}
	}
	if b[0] > 5 {
		if err := s.parseGates(b[stateBytes5:]); err != nil {
			return State{}, fmt.Errorf("state: %w", err)
		}
		want += len(s.Gates)
	}
	if b[0] > 3 {
		var err error
		if s.Mode, err = command.ParseMode(b[want:]); err != nil {
			return State{}, fmt.Errorf("state: %w", err)
		}
	}
	return s, level.Check("this store", level.Newest, s.Level)
}

func parseMajorityState(b []byte) (State, error) {
	if len(b) < 3 || b[2] >= majorityStateFormat {
		return State{}, errors.New("state: nothing valid follows the majority sync")
	}
	stage := command.MajoritySync(b[1])
	if stage != command.MajorityOn && stage != command.MajorityEnding {
		return State{}, fmt.Errorf("state: the majority sync is malformed: %v", stage)
	}
	s, err := parseState(b[2:])
	s.MajoritySync = stage
	return s, err
}

func parseFrozenState(b []byte) (State, error) {
	r := parser{rest: b[1:]}
	freezes, err := command.ParseFreezes(r.bytes())
	if err != nil || r.short || freezes == "" || len(r.rest) == 0 || r.rest[0] >= frozenStateFormat {
		return State{}, errors.New("state: the freezes are malformed")
	}
	s, err := parseState(r.rest)
	s.Freezes = freezes
	return s, err
}

func (s *State) parseGates(b []byte) (err error) {
	r := parser{rest: b}
	s.GateEpoch = r.uint64()
	size := r.uint64()
	if s.GateEpoch == 0 || size > uint64(len(r.rest)) {
		return errors.New("the gates are incomplete")
	}
	s.Gates, err = command.ParseGates(r.rest[:size])
	return err
}

func (c *Configuration) encode() []byte {
	b := []byte{confFormat}
	for _, v := range []uint64{c.Index, c.Fence.Term, c.Fence.Number, uint64(len(c.Departed))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, id := range c.Departed {
		b = binary.AppendUvarint(b, uint64(id))
	}
	return append(b, c.Marshal()...)
}

func parseConfiguration(b []byte) (Configuration, error) {
	var c Configuration
	if err := keys.CheckFormat(b, confFormat); err != nil {
		return c, fmt.Errorf("configuration: %w", err)
	}
	rest, ended := b[1:], false
	uvarint := func() uint64 {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			ended = true
			return 0
		}
		rest = rest[n:]
		return v
	}
	c.Index, c.Fence = uvarint(), command.Fence{Term: uvarint(), Number: uvarint()}
	for left := uvarint(); left > 0 && !ended; left-- {
		c.Departed = append(c.Departed, ident.PeerID(uvarint()))
	}
	if ended {
		return Configuration{}, errors.New("configuration: it ends early")
	}
	if err := c.Unmarshal(rest); err != nil {
		return Configuration{}, fmt.Errorf("configuration: %w", err)
	}
	return c, nil
}

// Bootstrap writes the state and Raft configuration with which a replica begins a generation. Existing data in the
// space stays.
//
// From past.Counters on, a shard scans its data once, to count the keys and bytes of each namespace (R55). If the
// shard has that level and has never had a write, Bootstrap marks the scan as done.
func Bootstrap(b engine.Batch, space engine.Space, s State, c Configuration) error {
	b.Put(space, keys.State, s.encode())
	b.Put(space, keys.Configuration, c.encode())
	if s.Sequence == 0 && s.Level >= past.Counters {
		putCursor(b, space, keys.CountedAll)
	}
	return nil
}

// Load reads the applied state and the configuration from a replica's space.
func Load(view engine.View) (State, Configuration, error) {
	state, ok, err := view.Get(keys.State)
	if err != nil || !ok {
		return State{}, Configuration{}, fmt.Errorf("read the applied state: found %v: %w", ok, err)
	}
	s, err := parseState(state)
	if err != nil {
		return State{}, Configuration{}, err
	}
	conf, ok, err := view.Get(keys.Configuration)
	if err != nil || !ok {
		return State{}, Configuration{}, fmt.Errorf("read the configuration: found %v: %w", ok, err)
	}
	c, err := parseConfiguration(conf)
	if err != nil {
		return State{}, Configuration{}, err
	}
	c.End, err = loadEnd(view)
	return s, c, err
}

// LoadAt reads a replica's applied state and Raft configuration through an iterator, which must cover the replica's
// whole space. Unlike Load, it does not fill in Configuration.End.
func LoadAt(it engine.Iterator) (State, Configuration, error) {
	value := func(key []byte) ([]byte, error) {
		if it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			return it.Value(), nil
		}
		if err := it.Err(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("record %q is missing", key)
	}
	state, err := value(keys.State)
	if err != nil {
		return State{}, Configuration{}, err
	}
	s, err := parseState(state)
	if err != nil {
		return State{}, Configuration{}, err
	}
	conf, err := value(keys.Configuration)
	if err != nil {
		return State{}, Configuration{}, err
	}
	c, err := parseConfiguration(conf)
	return s, c, err
}
