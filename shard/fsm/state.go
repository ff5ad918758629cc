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
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// The stored formats. A newer format is refused with an error that says so.
const (
	// StateFormat is the newest format of the applied state: u8 format, u32 generation, u64 index, term, sequence,
	// time, last leader's term and ID, version base, u16 level, the mode. Older formats are shorter:
	//   - Format 3 ends before the mode. A shard writes it until it gets a mode.
	//   - Format 2, used at the first feature level, ends before the version base.
	//   - Format 1 ends before the last leader.
	StateFormat = 4
	confFormat  = 1 // u8 format, uvarints: index, fence, count and IDs of departed; raftpb.ConfState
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
	Time       uint64     // the highest time in the header of any applied entry, in ms
	LastLeader LastLeader // the last known leader in this generation
	// Level is the shard's feature level. A command's effect depends on it, never on the binary's version (L3).
	Level level.Level
	// VersionBase is added to the field Sequence to form a version. It is zero in a shard that was created at the
	// first feature level, which derives its versions from the generation instead.
	VersionBase uint64
	// Mode says who may write (B12).
	Mode command.Mode
}

// LastLeader is the newest term whose leader is known from the applied entries, and that leader. A recovery that goes
// ahead without one of the stores must know whether that store was the last leader (R22). Only leaders propose, so
// the proposer in an entry's header was the leader in the entry's term (R4).
type LastLeader struct {
	Term   uint64
	Leader ident.PeerID
}

func (s State) encode() []byte {
	b := make([]byte, 0, stateBytes)
	b = append(b, StateFormat)
	b = binary.LittleEndian.AppendUint32(b, s.Generation)
	for _, v := range []uint64{s.Applied.Index, s.Applied.Term, s.Sequence, s.Time, s.LastLeader.Term, uint64(s.LastLeader.Leader)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	if s.Level <= level.First {
		b[0] = 2
		return b
	}
	b = binary.LittleEndian.AppendUint64(b, s.VersionBase)
	b = binary.LittleEndian.AppendUint16(b, uint16(s.Level))
	if s.Mode == (command.Mode{}) {
		b[0] = 3
		return b
	}
	return s.Mode.AppendTo(b)
}

func parseState(b []byte) (State, error) {
	if err := keys.CheckFormat(b, StateFormat); err != nil {
		return State{}, fmt.Errorf("state: %w", err)
	}
	want := [...]int{1: stateBytes1, 2: stateBytes2, 3: stateBytes, 4: stateBytes}[b[0]]
	if len(b) < want || len(b) > want && b[0] < 4 {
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
	if b[0] > 3 {
		var err error
		if s.Mode, err = command.ParseMode(b[stateBytes:]); err != nil {
			return State{}, fmt.Errorf("state: %w", err)
		}
	}
	return s, level.Check("this store", level.Newest, s.Level)
}

func (c *Configuration) encode() ([]byte, error) {
	b := []byte{confFormat}
	for _, v := range []uint64{c.Index, c.Fence.Term, c.Fence.Number, uint64(len(c.Departed))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, id := range c.Departed {
		b = binary.AppendUvarint(b, uint64(id))
	}
	conf, err := c.Marshal()
	return append(b, conf...), err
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

// Bootstrap initializes a generation in a space with its first applied position and members. Existing data stays. If
// the shard has never had a write, its namespace counters start out as complete (R55).
func Bootstrap(b engine.Batch, space engine.Space, s State, c Configuration) error {
	conf, err := c.encode()
	if err != nil {
		return fmt.Errorf("encode configuration: %w", err)
	}
	b.Put(space, keys.State, s.encode())
	b.Put(space, keys.Configuration, conf)
	if s.Sequence == 0 && s.Level >= level.Counters {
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

// LoadAt is like Load, but reads from an iterator over the whole space. It does not load Configuration.End.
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
