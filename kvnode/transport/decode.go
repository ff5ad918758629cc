package transport

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// inbound is a received frame, which is a batch of messages. The gRPC codec (package vtcodec) decodes into it. The
// slice of envelopes is reused for each frame.
type inbound struct {
	envelopes []Envelope
	bytes     int // the encoded size of the frame
}

var errLateHello = errors.New("a second hello")

// UnmarshalVT decodes a frame. It keeps no reference to the given buffer.
func (f *inbound) UnmarshalVT(from []byte) error {
	clear(f.envelopes) // release the previous frame's entries
	f.envelopes, f.bytes = f.envelopes[:0], len(from)
	return fields(from, func(tag uint64, v value) error {
		switch tag {
		case frameHello:
			return errLateHello
		case frameEnvelopes:
			f.envelopes = append(f.envelopes, Envelope{})
			if err := readEnvelope(v.bytes, &f.envelopes[len(f.envelopes)-1]); err != nil {
				return fmt.Errorf("envelope %d of a frame: %w", len(f.envelopes)-1, err)
			}
		}
		return nil
	})
}

func readEnvelope(from []byte, e *Envelope) error {
	var message []byte
	err := fields(from, func(tag uint64, v value) error {
		switch tag {
		case envelopeShard:
			e.Shard = ident.ShardID(v.number)
		case envelopeGeneration:
			e.Generation = uint32(v.number)
		case envelopeFrom:
			e.From = ident.PeerID(v.number)
		case envelopeTo:
			e.To = ident.PeerID(v.number)
		case envelopeMessage:
			message = v.bytes
		case envelopeJoin:
			e.Join = v.number != 0
		case envelopeQuiesce:
			e.Quiesce = v.number != 0
		case envelopeDead:
			if v.number == 0 {
				return errors.New("store ID 0 in the list of unresponsive stores")
			}
			e.Dead = append(e.Dead, ident.StoreID(v.number))
		case envelopeRoom:
			e.Room = peerpb.DiskRoom(v.number)
		case envelopeNonce:
			e.Nonce = v.number
		case envelopeSynced:
			e.Synced = v.number
		case envelopeDisk:
			e.Disk = peerpb.DiskState(v.number)
		case envelopeWant:
			e.Want = v.number != 0
		case envelopeClock:
			e.Clock = v.number
		case envelopeAgreedTime:
			e.AgreedTime = v.number
		case envelopeStamp:
			e.Stamp = v.number
		case envelopeEcho:
			e.Echo = v.number
		case envelopeSyncTo:
			e.SyncTo = v.number
		case envelopeSyncedTo:
			e.SyncedTo = v.number
		case envelopeTermCheck:
			e.TermCheck = &peerpb.TermCheck{}
			return readTermCheck(v.bytes, e.TermCheck)
		case envelopeJournal:
			e.Journal = &peerpb.Journal{}
			return e.Journal.UnmarshalVT(v.bytes)
		case envelopeChecksTerms:
			e.ChecksTerms = v.number != 0
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := readMessage(message, &e.Message); err != nil {
		return fmt.Errorf("shard %d, %v to %v: %w", e.Shard, e.From, e.To, err)
	}
	return nil
}

func readTermCheck(from []byte, c *peerpb.TermCheck) error {
	if err := c.UnmarshalVT(from); err != nil {
		return err
	}
	if n := len(c.Shards); len(c.Generations) != n || len(c.Replicas) != n || len(c.Terms) != n {
		return errors.New("the lists of a term check differ in length")
	}
	return nil
}

// readMessage decodes a Raft message and validates the fields that etcd-raft does not check.
func readMessage(from []byte, m *raftmsg.Message) error {
	if err := m.Unmarshal(from); err != nil {
		return err
	}
	for i := range m.Entries {
		if want := m.Index + 1 + uint64(i); m.Entries[i].GetIndex() != want {
			return fmt.Errorf("%v after index %d carries entry %d where %d must be", m.Type, m.Index, m.Entries[i].GetIndex(), want)
		}
	}
	return nil
}

// value is the content of a protobuf field: either a number, or a slice of the frame's bytes.
type value struct {
	number uint64
	bytes  []byte
}

// fields calls the callback for every field of a protobuf message, in order. The value is empty unless the field is a
// varint or a byte string.
func fields(from []byte, visit func(tag uint64, v value) error) error {
	for len(from) > 0 {
		number, kind, n := protowire.ConsumeTag(from)
		if n < 0 {
			return protowire.ParseError(n)
		}
		if !number.IsValid() {
			return fmt.Errorf("field number %d", number)
		}
		from = from[n:]
		var v value
		switch kind {
		case protowire.VarintType:
			v.number, n = protowire.ConsumeVarint(from)
		case protowire.BytesType:
			v.bytes, n = protowire.ConsumeBytes(from)
		default:
			n = protowire.ConsumeFieldValue(number, kind, from)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		from = from[n:]
		if err := visit(protowire.EncodeTag(number, kind), v); err != nil {
			return err
		}
	}
	return nil
}
