package plainkeys_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const prefix = "{__ns:shop__}3:"

var shop = plainkeys.New(keyspace.Namespace{Name: "shop"}.Database(3), true)

// dataFields are the names of the fields of bytes that hold no key.
var dataFields = []protoreflect.Name{
	"value", "text", "op", "words", "runs", "note", "token", "cut_token", "page_token", "next_page_token", "resume_token", "state",
}

// betweenServers lists the fields that only routers, stores and miructl exchange.
var betweenServers = []protoreflect.Name{
	"scan_page", "delete_page", "feed_page", "large_txn", "txn_prepare", "txn_decide", "txn_finish", "txn_abort", "txn_forget",
	"fetch", "open_txns", "fetch_nodes", "wait", "cut_step", "pin_page", "pin_get", "counters", "evict", "lock", "successors", "edit",
	"set_freeze", "set_gate", "gate", "gates", "only_shard_of",
}

type path []protoreflect.FieldDescriptor

func (p path) String() string {
	var names []string
	for _, field := range p {
		names = append(names, string(field.Name()))
	}
	return strings.Join(names, ".")
}

// keyPaths returns the way to each field of bytes that is not known to be data.
func keyPaths(m protoreflect.MessageDescriptor) (paths []path) {
	for i := range m.Fields().Len() {
		switch field := m.Fields().Get(i); {
		case slices.Contains(betweenServers, field.Name()):
		case field.Kind() == protoreflect.BytesKind && !slices.Contains(dataFields, field.Name()):
			paths = append(paths, path{field})
		case field.Kind() == protoreflect.MessageKind:
			for _, rest := range keyPaths(field.Message()) {
				paths = append(paths, append(path{field}, rest...))
			}
		}
	}
	return paths
}

// withKey returns a copy of an empty message with a key at the end of the path.
func withKey[M proto.Message](empty M, p path, key string) M {
	filled := proto.CloneOf(empty)
	m := filled.ProtoReflect()
	for _, field := range p[:len(p)-1] {
		if field.IsList() {
			m = m.Mutable(field).List().AppendMutable().Message()
		} else {
			m = m.Mutable(field).Message()
		}
	}
	if last, value := p[len(p)-1], protoreflect.ValueOfBytes([]byte(key)); last.IsList() {
		m.Mutable(last).List().Append(value)
	} else {
		m.Set(last, value)
	}
	return filled
}

func TestEveryKeyOfARequestAndAResponseIsTranslated(t *testing.T) {
	request, response := &kvpb.Request{}, &kvpb.Response{}
	for _, p := range keyPaths(request.ProtoReflect().Descriptor()) {
		if strings.HasPrefix(p.String(), "txn.compare.range.") {
			continue // ranges_test.go has these
		}
		got := withKey(request, p, "k")
		if d := shop.AddToRequest(got); d != nil || !proto.Equal(got, withKey(request, p, prefix+"k")) {
			t.Errorf("Request.%v is not translated: %v, %v", p, got, d)
		}
	}
	for _, p := range keyPaths(response.ProtoReflect().Descriptor()) {
		if p.String() == "waited.key" {
			continue // The dispatcher takes it out of every response.
		}
		got := withKey(response, p, prefix+"k")
		shop.RemoveFromResponse(got)
		if !proto.Equal(got, withKey(response, p, "k")) {
			t.Errorf("Response.%v is not translated: %v", p, got)
		}
	}
}

// otherKeys lists the keys of the calls that do not consist of a Request and a Response. Package rpc
// translates them, and TestEveryCallUsesPlainKeys of package router makes each call.
var otherKeys = map[protoreflect.Name]string{
	"BatchGet":       "keys",
	"Scan":           "start end prefix records.key",
	"ScanCut":        "scan.start scan.end scan.prefix records.key",
	"CreateSnapshot": "start end prefix",
	"GetSnapshot":    "keys",
	"ScanSnapshot":   "scan.start scan.end scan.prefix records.key",
	"DeleteRange":    "start end prefix",
	"Watch":          "key prefix start end changes.key",
	"Watches":        "controls.start.key controls.start.prefix controls.start.start controls.start.end messages.response.changes.key",
	"Dump":           "key",
	"Load":           "key",
	"BatchLoad":      "loads.key",
}

func TestNoOtherCallHasAKeyThatIsForgotten(t *testing.T) {
	methods := kvpb.File_kvpb_kv_proto.Services().ByName("KV").Methods()
	oneofs := (&kvpb.Request{}).ProtoReflect().Descriptor().Fields()
	for i := range methods.Len() {
		method := methods.Get(i)
		isRequest := method.Name() == "Stream"
		for j := range oneofs.Len() {
			isRequest = isRequest || oneofs.Get(j).Message() == method.Input()
		}
		if isRequest || method.Name() == "CutChanges" || method.Name() == "StandbyWrite" || method.Name() == "SetGate" { // these refuse a selection
			continue
		}
		var names []string
		for _, p := range append(keyPaths(method.Input()), keyPaths(method.Output())...) {
			names = append(names, p.String())
		}
		if got := strings.Join(names, " "); got != otherKeys[method.Name()] {
			t.Errorf("%s has the keys %q: translate them and list them in otherKeys, or add to dataFields", method.Name(), got)
		}
	}
}

// setAllFields gives each field of a message of scalars a value that is not zero.
func setAllFields(m proto.Message) {
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		m.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOf(map[protoreflect.Kind]any{
			protoreflect.BytesKind: []byte("b"), protoreflect.StringKind: "s", protoreflect.BoolKind: true,
			protoreflect.Uint64Kind: uint64(1), protoreflect.EnumKind: protoreflect.EnumNumber(1),
		}[fields.Get(i).Kind()]))
	}
}

func TestTheCopiesForAWatchKeepEveryField(t *testing.T) {
	change, request := &kvpb.Change{}, &kvpb.WatchRequest{}
	setAllFields(change)
	shared := proto.CloneOf(change)
	shared.Key = []byte(prefix + "b")
	if got := shop.PlainChanges([]*kvpb.Change{shared})[0]; !proto.Equal(got, change) || string(shared.Key) != prefix+"b" {
		t.Errorf("got %v from %v", got, shared)
	}
	setAllFields(request)
	want := proto.CloneOf(request)
	want.Key, want.Prefix = []byte(prefix+"b"), []byte(prefix+"b")
	if got, d := shop.FullWatch(request); d != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v", got, d)
	}
}

func TestABadSelectionIsRefused(t *testing.T) {
	for _, given := range [][2][]string{{}, {{""}}, {{"a:b"}}, {{"a", "b"}}, {nil, {""}}, {nil, {"16"}}, {nil, {"-1"}}, {{"a"}, {"1", "1"}}} {
		if s, err := plainkeys.Parse(given[0], given[1], nil); err == nil {
			t.Errorf("%q selects %+v", given, s)
		}
	}
}
