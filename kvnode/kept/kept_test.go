package kept

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// oneCopy is a source with the copy "only".
type oneCopy struct {
	views     []engine.View
	discarded []string
}

func (*oneCopy) List() []*pdpb.KeptCopy { return []*pdpb.KeptCopy{{Name: "only"}} }

func (c *oneCopy) Read(_ string, read func([]engine.View) error) error { return read(c.views) }

func (c *oneCopy) Discard(name string) error {
	c.discarded = append(c.discarded, name)
	return nil
}

// addSpace adds a space in which all keys have one stored value.
func (c *oneCopy) addSpace(t *testing.T, stored []byte, userKeys ...string) {
	e := mem.New(mem.Options{})
	space, _ := e.CreateSpace()
	b := e.NewBatch()
	defer b.Release()
	for _, key := range userKeys {
		b.Put(space, keys.AppendData(nil, []byte(key)), stored)
	}
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	view, _ := e.View(space)
	c.views = append(c.views, view)
}

func (c *oneCopy) read(name string, from *pdpb.KeptCursor) *pdpb.AnswerKeptCallRequest {
	return Sources{c}.Answer(&pdpb.KeptCall{Request: &pdpb.KeptCall_Read{Read: &pdpb.ReadKeptCopyRequest{Name: name, From: from}}})
}

func TestPagesMergeTheSpacesInTheOrderOfKeys(t *testing.T) {
	c, large := &oneCopy{}, make([]byte, pageBytes/2)
	c.addSpace(t, keys.AppendRecord(nil, keys.Record{Version: 1, Value: large}), "b", "c", "e")
	c.addSpace(t, keys.AppendRecord(nil, keys.Record{Version: 2, Value: large}), "a", "c", "d")
	c.addSpace(t, nil)
	var got []string
	for from := new(pdpb.KeptCursor); from != nil; {
		answer := c.read("only", from)
		for _, r := range answer.Page.GetRecords() {
			got = append(got, fmt.Sprint(string(r.Key), r.Version))
		}
		got, from = append(got, "|"+answer.Failure), answer.Page.GetNext()
	}
	if text := strings.Join(got, " "); text != "a2 b1 | c1 d2 | e1 |" {
		t.Errorf("got %s", text)
	}
}

func TestAHalfLoadedCollectionIsLeftOutAndNamed(t *testing.T) {
	op := collection.LoadOp(collection.AppendPiece(nil, &collection.Piece{Type: collection.List, Elements: []collection.Element{{[]byte("first")}}}))
	loaded, err := collection.Run(&op, collection.Stored{})
	if err != nil {
		t.Fatal(err)
	}
	c := &oneCopy{}
	c.addSpace(t, keys.AppendRecord(nil, keys.Record{Version: 1, Type: loaded.Type, Collection: 1, Value: loaded.Body}), "half")
	if answer := c.read("only", nil); len(answer.Page.GetRecords()) > 0 || len(answer.Page.GetIncomplete()) != 1 {
		t.Errorf("got %v", answer)
	}
}

func TestAnUndecodableRecordIsNamedAndSkipped(t *testing.T) {
	c := &oneCopy{}
	c.addSpace(t, []byte{0xff}, "bad record")
	c.addSpace(t, keys.AppendRecord(nil, keys.Record{Version: 1, Type: collection.List, Collection: 1, Value: []byte{0xff}}), "bad list")
	c.addSpace(t, keys.AppendRecord(nil, keys.Record{Version: 1}), "a", "z")
	answer := c.read("only", nil)
	if len(answer.Page.GetRecords()) != 2 || fmt.Sprintf("%q", answer.Page.GetIncomplete()) != `["bad list" "bad record"]` {
		t.Errorf("got %v, want the keys a and z, and the names of the others", answer)
	}
}

func TestASourceSeesOnlyTheNamesThatItLists(t *testing.T) {
	c := &oneCopy{}
	for _, name := range []string{"other", "only"} {
		if answer := (Sources{c}).Answer(&pdpb.KeptCall{Request: &pdpb.KeptCall_Discard{Discard: &pdpb.DiscardKeptCopyRequest{Name: name}}}); answer.Failure != "" {
			t.Error(answer.Failure)
		}
	}
	if answer := c.read("other", nil); answer.Failure == "" || !slices.Equal(c.discarded, []string{"only"}) {
		t.Errorf("got %v, and it has discarded %v", answer, c.discarded)
	}
}

// damagedView cannot read the keys from first to last.
type damagedView struct {
	engine.View
	first, last string
}

func (v damagedView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	rows, err := v.View.Iterate(lower, upper)
	return damagedRows{rows, v}, err
}

type damagedRows struct {
	engine.Iterator
	view damagedView
}

func (r damagedRows) Valid() bool { return r.Iterator.Valid() && r.Err() == nil }

func (r damagedRows) Err() error {
	if r.Iterator.Valid() && r.view.first <= string(keys.UserKey(r.Key())) && string(keys.UserKey(r.Key())) <= r.view.last {
		return engine.ErrDamaged
	}
	return nil
}

func TestDamageCostsOnlyTheKeysInIt(t *testing.T) {
	for damaged, want := range map[[2]string]string{
		{"a", "a"}:    "b1 b10 b2 b21 other z, gaps at [\"\"]",
		{"b10", "b2"}: "a b1 b21 other z, gaps at [\"b1\"]",
		{"b21", "z"}:  "a b1 b10 b2 other, gaps at [\"b2\"]",
	} {
		c, stored := &oneCopy{}, keys.AppendRecord(nil, keys.Record{Version: 1})
		c.addSpace(t, stored, "a", "b1", "b10", "b2", "b21", "z")
		c.addSpace(t, stored, "other")
		c.views[0] = damagedView{c.views[0], damaged[0], damaged[1]}
		answer, read := c.read("only", nil), []string{}
		for _, r := range answer.Page.GetRecords() {
			read = append(read, string(r.Key))
		}
		if got := fmt.Sprintf("%s, gaps at %q", strings.Join(read, " "), answer.Page.GetIncomplete()); got != want {
			t.Errorf("with damage in %v: got %s %s", damaged, got, answer.Failure)
		}
	}
}

func TestAChunkedStringIsReadAsAValue(t *testing.T) {
	e, value := mem.New(mem.Options{}), strings.Repeat("abc", 30_000)
	space, _ := e.CreateSpace()
	b := e.NewBatch()
	defer b.Release()
	head := keys.Record{Version: 1, Type: collection.Chunked, Collection: 1, Value: collection.ChunkedHead(len(value))}
	for _, key := range []string{"has chunks", "lacks them"} {
		b.Put(space, keys.AppendData(nil, []byte(key)), keys.AppendRecord(nil, head))
	}
	for _, chunk := range collection.Chunks([]byte(value)) {
		key := keys.NodeKey(partition.Of([]byte("has chunks")), 1, chunk.Number)
		b.Put(space, key[:], keys.AppendNode(nil, 1, chunk.Data))
	}
	e.Commit(b, false)
	view, _ := e.View(space)
	page := (&oneCopy{views: []engine.View{view}}).read("only", nil).Page
	if len(page.Records) != 1 || string(page.Records[0].Value) != value || page.Records[0].Type != 0 || len(page.Incomplete) != 1 {
		t.Errorf("got %d records, and %q as incomplete", len(page.Records), page.Incomplete)
	}
}
