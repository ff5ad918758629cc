package collection

import (
	"bytes"
	"testing"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// L15: a shard may store the reply, so all replicas of a level must give the same bytes.
func TestAnErrorReplyNamesItsLimitOnlyFromLevel14(t *testing.T) {
	huge := make([]byte, MaxValue+1)
	for limit, op := range map[redislimit.Limit]Op{
		redislimit.Member: {Code: SAdd, Args: [][]byte{huge}},
		redislimit.Value:  {Code: RPush, Args: [][]byte{huge}},
	} {
		older, _ := Run(&op, Stored{Level: past.NamedLimits - 1})
		newer, _ := Run(&op, Stored{Level: past.NamedLimits})
		var plain Builder
		plain.Error(newer.Reply.Err().Error())
		if !bytes.Equal(older.Reply, plain.Reply()) || string(newer.Reply) != string(plain.Reply())+"\x02"+string(limit) {
			t.Errorf("%s: the replies are %q and %q", op.Code, older.Reply, newer.Reply)
		}
		if older.Reply.Checksum() != newer.Reply.Checksum() {
			t.Errorf("%s: the older reply has another checksum", op.Code)
		}
	}
}

func TestAnErrorReplyKeepsItsCauseWhateverItsText(t *testing.T) {
	for _, c := range []struct {
		err    error
		reason Reason
	}{
		{tooLarge(redislimit.Work, "new words"), TooLarge},
		{&Refusal{Loading, "ERR new words"}, Loading},
		{failed("ERR no such key"), Failed},
	} {
		got := ErrorReply(c.err).Err()
		if got.Error() != c.err.Error() || ReasonOf(got) != c.reason || redislimit.Of(got) != redislimit.Of(c.err) {
			t.Errorf("%v became %v with reason %d at %q", c.err, got, ReasonOf(got), redislimit.Of(got))
		}
	}
}
