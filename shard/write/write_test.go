package write_test

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func parse[M proto.Message](t *testing.T, m M, text string) M {
	t.Helper()
	if err := prototext.Unmarshal([]byte(text), m); err != nil {
		t.Fatal(err)
	}
	return m
}

func expectMessage(t *testing.T, got proto.Message, want string) {
	t.Helper()
	if !proto.Equal(got, parse(t, got.ProtoReflect().New().Interface(), want)) {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestWritesOfLevelOneKeepTheirMessages(t *testing.T) {
	v, ttl := []byte("v"), command.Expiry{Lifetime: command.For, Ms: 5}
	for text, want := range map[string]command.Command{
		`put{value:"v" expiry{ttl_ms:5} return_previous:true`: {Kind: command.Put, Value: v, Expiry: ttl, ReturnPrevious: true},
		`delete{return_previous:true`:                         {Kind: command.Delete, ReturnPrevious: true},
		`increment{delta:-3`:                                  {Kind: command.Increment, Number: -3},
		`increment_float{delta:"v"`:                           {Kind: command.IncrementFloat, Value: v},
		`append{value:"v"`:                                    {Kind: command.Append, Value: v},
		`set_range{value:"v" offset:9`:                        {Kind: command.SetRange, Value: v, Number: 9},
		`expire{expiry{ttl_ms:5} when:3 return_previous:true`: {Kind: command.Expire, Expiry: ttl, When: command.IfLater, ReturnPrevious: true},
	} {
		text += ` key:"k" condition{version:7}}`
		want.Key, want.Condition = []byte("k"), command.Condition{Guard: command.IfVersion, Version: 7}
		request := parse(t, &kvpb.Request{}, text)
		if got, ok := write.CommandOf(request); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s becomes %+v", text, got)
		}
		w := write.Of(request)
		expectMessage(t, w.Request(), text)
		expectMessage(t, write.ToBatch(request), text)
	}
}

func TestResultsOfLevelOneKeepTheirMessages(t *testing.T) {
	for op, text := range map[command.Kind]string{
		command.Put:            `put{version:2 expiry_ms:3`,
		command.Delete:         `delete{existed:true`,
		command.Increment:      `increment{version:2 expiry_ms:3 value:4`,
		command.IncrementFloat: `increment_float{version:2 expiry_ms:3 value:"5"`,
		command.Append:         `append{version:2 expiry_ms:3 length:4`,
		command.SetRange:       `set_range{version:2 expiry_ms:3 length:4`,
		command.Expire:         `expire{version:2 expiry_ms:3 existed:true`,
	} {
		text += ` applied:true previous{version:1}}`
		r := write.Result{Op: op, Applied: true, Existed: true, Previous: &kvpb.Record{Version: 1}, Version: 2, ExpiryMs: 3, Number: 4, Text: "5"}
		expectMessage(t, r.Response(), text)
		r = write.ResultOf(r.Response())
		expectMessage(t, r.BatchItem(), text)
		expectMessage(t, write.FromBatch(r.BatchItem()), text)
	}
}

func TestAGenericWriteCannotCarryInternalOrUnknownCommands(t *testing.T) {
	for op := range uint32(512) {
		if op > uint32(command.RaiseLevel) && op < 255 {
			continue
		}
		generic := &kvpb.GenericWrite{Op: op, Key: []byte("k")}
		batch := &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{{Is: &kvpb.Write_Generic{Generic: generic}}}}
		_, alone := write.CommandOf(&kvpb.Request{Call: &kvpb.Request_Generic{Generic: generic}})
		_, batched := write.CommandOf(&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
		if alone || batched || write.CheckBatch(batch) == nil {
			t.Errorf("op %d is accepted", op)
		}
	}
}

func TestCheckSeparatesInvalidFromTooLarge(t *testing.T) {
	for want, texts := range map[kvpb.Reason][]string{
		kvpb.Reason_REASON_UNSPECIFIED: {
			`put{key:"k" condition{version:0} expiry{at_ms:0}}`, `put{key:"k" condition{value:""} expiry{keep:true}}`,
			`expire{key:"k" expiry{never:true} condition{present:true}}`, `set_range{key:"k" offset:4194303 value:"v"}`,
		},
		kvpb.Reason_REASON_INVALID_ARGUMENT: {
			``, `put{}`, `put{key:"k" condition{}}`, `put{key:"k" condition{absent:false}}`, `put{key:"k" condition{present:false}}`,
			`put{key:"k" expiry{}}`, `put{key:"k" expiry{ttl_ms:0}}`, `put{key:"k" expiry{keep:false}}`, `put{key:"k" expiry{never:false}}`,
			`expire{key:"k"}`, `expire{key:"k" expiry{keep:true}}`, `expire{key:"k" expiry{ttl_ms:1} when:-256}`,
		},
		kvpb.Reason_REASON_TOO_LARGE: {
			`set_range{key:"k" offset:4194304 value:"v"}`, `set_range{key:"k" offset:18446744073709551615}`,
			`delete{key:"` + strings.Repeat("k", 4097) + `"}`, `increment_float{key:"k" delta:"` + strings.Repeat("1", 1025) + `"}`,
		},
	} {
		for _, text := range texts {
			if w := write.Of(parse(t, &kvpb.Request{}, text)); w.Check().GetReason() != want {
				t.Errorf("%.80s: got %v, want %v", text, w.Check(), want)
			}
		}
	}
}

func TestReadingAndCheckingAPutDoesNotAllocate(t *testing.T) {
	request := parse(t, &kvpb.Request{}, `put{key:"k" value:"v"}`)
	if n := testing.AllocsPerRun(100, func() {
		w := write.Of(request)
		if _, ok := write.CommandOf(request); !ok || w.Check() != nil {
			t.Error("refused")
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
