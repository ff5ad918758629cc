package etcd_test

import (
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/etcd"
)

// format is a sample of one encoding, with the bytes that every release must write and read.
type format struct {
	name, golden string
	sample       any
	encode       func(any) []byte
	decode       func([]byte) (any, error)
}

func formatOf[T any](name string, sample T, encode func(*T) []byte, decode func([]byte) (T, error), golden string) format {
	return format{name, golden, sample, func(v any) []byte { return encode(new(v.(T))) }, func(b []byte) (any, error) { return decode(b) }}
}

func commandFormat(name string, c etcd.Command, golden string) format {
	return formatOf(name, c, (*etcd.Command).Encode, etcd.DecodeCommand, golden)
}

func formats() []format {
	entry := etcd.Entry{
		At: etcd.Position{Revision: 300, Sub: 2}, Create: 7, Version: 40, Lease: -5, Size: 2, Serial: 39,
		Previous: etcd.Position{Revision: 300, Sub: 1}, Skips: [3]etcd.Position{{Revision: 290, Sub: 3}, {Revision: 1}},
	}
	deletion := etcd.Entry{At: etcd.Position{Revision: 9}, Previous: etcd.Position{Revision: 8}, Serial: 1}
	head := etcd.Head{
		Revision: 300, Floor: 20, Horizon: 10, Trimmed: etcd.Position{Revision: 9, Sub: 1}, Ripening: 15, RipeningMs: 2, HistoryMs: 1000,
		Stamp: etcd.Stamp{Version: 3, Recoveries: 4}, Era: 5, Jumps: 6, TimerMs: 7, StepWork: 8, NextRestart: 9, Ahead: true,
	}
	a, ac := etcd.Span{Key: []byte("a")}, etcd.Span{Key: []byte("a"), End: []byte("c")}
	txn := etcd.Txn{
		If:   []etcd.Compare{{Span: ac, Target: etcd.TargetMod, Relation: etcd.Less, Number: 5}, {Span: a, Target: etcd.TargetValue, Value: []byte("v")}},
		Then: []etcd.Op{{Kind: etcd.Put, Span: a, Value: []byte("w"), IgnoreLease: true, LeaseFirst: true}, {Kind: etcd.Get, Revision: 4}},
		Else: []etcd.Op{{Kind: etcd.Nested, Txn: &etcd.Txn{
			Then: []etcd.Op{{Kind: etcd.Delete, Span: ac}}, Else: []etcd.Op{{Kind: etcd.Put, Span: a, Lease: 3, IgnoreValue: true}},
		}}},
	}
	outcome := etcd.Outcome{Refusal: etcd.LeaseFull, Revision: 300, TTL: 2, Branches: []bool{true, false}, Deleted: []uint32{200}}
	return []format{
		formatOf("head", head, (*etcd.Head).Encode, etcd.DecodeHead, "01ac02280a09010f02e8070304050607080901"),
		formatOf("entry", entry, (*etcd.Entry).Encode, etcd.DecodeEntry, "01ac020228a50209022701010b03ac020000"),
		formatOf("put", etcd.Change{Entry: entry, TimeMs: 99, PreviousSize: 5, Key: []byte("k"), Value: []byte("vw")},
			(*etcd.Change).Encode, etcd.DecodeChange, "01ac020228a50209022701010b03ac0200006305016b7677"),
		formatOf("deletion", etcd.Change{Entry: deletion, TimeMs: 99, Key: []byte("k")},
			(*etcd.Change).Encode, etcd.DecodeChange, "010900000102000000006300016b"),
		formatOf("lease", etcd.Lease{TTL: 60, Keys: 2, KeyBytes: 9}, (*etcd.Lease).Encode, etcd.DecodeLease, "013c0209"),
		formatOf("timer", etcd.Timer{Extensions: 1}, (*etcd.Timer).Encode, etcd.DecodeTimer, "0101"),
		formatOf("outcome", outcome, (*etcd.Outcome).Encode, etcd.DecodeOutcome, "0109ac020202010001c801"),
		commandFormat("nothing", etcd.Command{}, "0100"),
		commandFormat("create", etcd.Command{Kind: etcd.Create, HistoryMs: 1000}, "0101e807"),
		commandFormat("txn", etcd.Command{Kind: etcd.Transact, Txn: txn},
			"0102"+"02"+"0161016304040a"+"01610006000176"+"02"+"01060001610177"+"0008"+"01"+"0300"+"010201610163"+"01010106016100"),
		commandFormat("grant", etcd.Command{Kind: etcd.Grant, Lease: -1, TTL: 5}, "0103010a"),
		commandFormat("renew", etcd.Command{Kind: etcd.Renew, Lease: 1}, "010402"),
		commandFormat("revoke", etcd.Command{Kind: etcd.Revoke, Lease: 1}, "010502"),
		commandFormat("compact", etcd.Command{Kind: etcd.Compact, Revision: 3}, "010606"),
		commandFormat("history", etcd.Command{Kind: etcd.SetHistory}, "010700"),
		commandFormat("jump", etcd.Command{Kind: etcd.Jump}, "0108"),
	}
}

func TestFormatsKeepTheirBytes(t *testing.T) {
	for _, f := range formats() {
		if got := hex.EncodeToString(f.encode(f.sample)); got != f.golden {
			t.Errorf("%s is encoded as %s, want %s", f.name, got, f.golden)
		}
		if got, err := f.decode(must(hex.DecodeString(f.golden))); err != nil || !reflect.DeepEqual(got, f.sample) {
			t.Errorf("%s is decoded as %+v, %v", f.name, got, err)
		}
	}
}

func TestACommandEndsWithWhatItsSenderHasSeen(t *testing.T) {
	c := etcd.Command{Kind: etcd.Renew, Lease: 1, Seen: etcd.Seen{Revision: 300, Version: 9}}
	b := c.Encode()
	if got, err := etcd.DecodeCommand(b); hex.EncodeToString(b) != "010402ac0209" || err != nil || !reflect.DeepEqual(got, c) {
		t.Errorf("%x is decoded as %+v, %v", b, got, err)
	}
	if _, err := etcd.DecodeCommand(b[:len(b)-1]); !errors.Is(err, etcd.ErrDamaged) {
		t.Errorf("a revision without its version gives %v", err)
	}
}

func TestDecodersRefuseCutLongerAndNewerBytes(t *testing.T) {
	for _, f := range formats() {
		whole := f.encode(f.sample)
		wrong := [][]byte{append(slices.Clone(whole), 0), append([]byte{etcd.Format + 1}, whole[1:]...)}
		for length := range whole {
			wrong = append(wrong, whole[:length])
		}
		for _, b := range wrong {
			if _, err := f.decode(b); !errors.Is(err, etcd.ErrDamaged) {
				t.Errorf("%s: %x gives %v", f.name, b, err)
			}
		}
	}
}

func TestKeysKeepTheirBytes(t *testing.T) {
	const one = "\x00\x00\x00\x00\x00\x00\x00\x01"
	at := etcd.Position{Revision: 1, Sub: 2}
	for want, got := range map[string][]byte{
		"r\xff": prefix.Head(), "kx": prefix.Entry([]byte("x")), "r" + one + "\x00\x00\x00\x02": prefix.Change(at),
		"l" + one: prefix.Lease(1), "a" + one + "x": prefix.Attachment(1, []byte("x")), "t" + one: prefix.Timer(1),
	} {
		if string(got) != "{__ns:test__}e"+want {
			t.Errorf("a key is %q, want the prefix and %q", got, want)
		}
		position, isChange := prefix.PositionOf(got)
		id, isLease := prefix.LeaseOf(got)
		kinds := []bool{etcd.IsHead(got), etcd.IsTimer(got), isLease && id == 1, isChange && position == at}
		if !slices.Equal(kinds, []bool{want == "r\xff", want[0] == 't', want[0] == 'l', want[0] == 'r' && len(want) > 2}) {
			t.Errorf("%q is recognized as %v", got, kinds)
		}
	}
	if key := append([]byte("{__ns:test__}0"), prefix.Timer(1)...); etcd.IsTimer(key) {
		t.Errorf("the Redis key %q counts as a timer", key)
	}
}

func TestStepsRefuseTheOutcomeOfAnotherTxn(t *testing.T) {
	txn := transact(etcd.Op{Kind: etcd.Delete, Span: allKeys}).Txn
	for _, out := range []etcd.Outcome{{}, {Branches: []bool{true}}, {Branches: []bool{false}, Deleted: []uint32{1}}, {Branches: []bool{false, true}}} {
		if _, err := txn.Steps(&out); !errors.Is(err, etcd.ErrDamaged) {
			t.Errorf("%+v gives %v", out, err)
		}
	}
}

func TestEveryRefusalHasAText(t *testing.T) {
	for r := etcd.NoHead; ; r++ {
		if _, err := etcd.DecodeOutcome((&etcd.Outcome{Refusal: r}).Encode()); err != nil {
			return
		}
		if r.Error() == "" {
			t.Errorf("refusal %d has no text", uint8(r))
		}
	}
}

func addSamples(f *testing.F) {
	for _, format := range formats() {
		f.Add(format.encode(format.sample))
	}
}

func FuzzDecodersReturnWhatEncodesAgain(f *testing.F) {
	addSamples(f)
	all := formats()
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range all {
			value, err := format.decode(b)
			if err != nil {
				continue
			}
			if again, err := format.decode(format.encode(value)); err != nil || !reflect.DeepEqual(again, value) {
				t.Fatalf("%s: %+v becomes %+v, %v", format.name, value, again, err)
			}
		}
	})
}

// The bytes serve both as a command and as the value of one record. Neither may stop a replica, or keep a timer busy.
func FuzzNoBytesStopAReplica(f *testing.F) {
	for i, format := range formats() {
		f.Add(format.encode(format.sample), uint8(i))
	}
	f.Fuzz(func(t *testing.T, b []byte, victim uint8) {
		s := newEtcd(t)
		s.must(etcd.Command{Kind: etcd.Grant, Lease: 1})
		s.must(transact(put("a", nil, 1), put("b", nil, 0)))
		s.must(transact(put("a", nil, 1)))
		if c, err := etcd.DecodeCommand(b); err == nil {
			out := must(etcd.Apply(s, prefix.Head(), &c))
			must(etcd.DecodeOutcome(out.Encode()))
			s.head()
		}
		victims := [][]byte{
			prefix.Head(), prefix.Entry([]byte("a")), prefix.Change(etcd.Position{Revision: 3}), prefix.Lease(1), prefix.Timer(1), prefix.Timer(0),
		}
		key := victims[int(victim)%len(victims)]
		must(0, s.store(key, b, s.records[string(key)].ExpiryMs))
		s.trusting = true
		s.send(transact(put("a", nil, 0), etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("b"), End: []byte{0}}}))
		for steps := 0; s.reapNext(s.nowMs + hour); steps++ {
			if steps > 100 {
				t.Fatal("the timers never end")
			}
		}
	})
}
