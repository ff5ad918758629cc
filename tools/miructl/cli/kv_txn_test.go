package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/client"
)

func TestTheWordsOfATransactionAreParsedOrRefused(t *testing.T) {
	for _, c := range [][2]string{
		{"if-value else put if-version a 7 put else get del a get a else get a", "2 3 1 <nil>"},
		{"if-prefix a has a1 7 has a2 8 if-range b c if-absent has del a", "3 1 0 <nil>"},
		{"if-absent a has a 7", "belongs to a range"},
		{"if-prefix a has a1 x", "not a version"},
		{"if-prefix a has a1", "lacks an argument"},
		{"put a", "lacks an argument"},
		{"set a b", `"set" is neither`},
		{"else get a else get a", `"else" is neither`},
		{"put a b if-absent a", "comparisons first"},
		{"else if-absent a", "comparisons first"},
		{"if-version a x", "not a version"},
	} {
		txn, err := parseTxn(strings.Fields(c[0]), client.IfVersion, func([]byte, string) client.Op { return client.Op{} })
		if got := fmt.Sprint(len(txn.If), len(txn.Then), len(txn.Else), err); !strings.Contains(got, c[1]) {
			t.Errorf("%s: %s, want %s", c[0], got, c[1])
		}
	}
}

func TestATransactionThatWasRolledBackIsARefusal(t *testing.T) {
	for _, outcome := range []client.TxnOutcome{{}, {Err: client.ErrRefused}} {
		result := client.TxnResult{Succeeded: true, Outcomes: []client.TxnOutcome{outcome}}
		if err := new(env).showTxn(nil, result); !errors.Is(err, client.ErrRefused) {
			t.Errorf("after %+v: %v", outcome, err)
		}
	}
}
