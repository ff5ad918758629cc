package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKVTxn(e *env) *cobra.Command {
	var p putFlags
	cmd := &cobra.Command{
		Use:   "txn [COMPARISON...] [OPERATION...] [else OPERATION...]",
		Short: "Compare, read and write any keys atomically",
		Long: `Run the operations if all comparisons hold, and otherwise those after else.
Comparisons: if-absent KEY, if-present KEY, if-value KEY VALUE, if-version KEY N.
Ranges: if-prefix PREFIX and if-range START END hold if the range has exactly the
records that follow as has KEY VERSION; without any it must be empty. An empty
START or END is open. A transaction with a range has no else.
Operations: get KEY, put KEY VALUE, del KEY. The flags apply to every put.
Prints the key and value of each get that finds a record, with a tab between.
Exit code 6: a comparison does not hold.`,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), func(_ *cobra.Command, args []string) error {
			_, err := valuesInTxn(args)
			return err
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			txn, err := buildTxn(cmd, &p, args)
			if err != nil {
				return err
			}
			return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				result, err := kv.Txn(ctx, txn)
				if err != nil && result.Outcomes == nil {
					return err
				}
				return e.showTxn(cmd, result)
			})
		},
	}
	p.add(cmd)
	return cmd
}

// valuesInTxn checks the arguments of a transaction, and returns the values of its puts.
func valuesInTxn(args []string) (values []string, err error) {
	_, err = parseTxn(args, client.IfVersion, func(_ []byte, value string) client.Op {
		values = append(values, value)
		return client.Op{}
	})
	return values, err
}

func buildTxn(cmd *cobra.Command, p *putFlags, args []string) (client.Txn, error) {
	expiry, err := p.expiry(cmd)
	if err != nil {
		return client.Txn{}, err
	}
	words, _ := valuesInTxn(args) // The command's Args function has already validated the arguments.
	values, err := p.values(cmd, words...)
	if err != nil {
		return client.Txn{}, err
	}
	return parseTxn(args,
		func(version uint64) client.WriteOption { return ifVersion(cmd, version) },
		func(key []byte, value string) client.Op { return client.PutOp(key, values[value], expiry...) })
}

// txnOperands maps each keyword of a transaction to the number of arguments that follow it.
var txnOperands = map[string]int{
	"if-absent": 1, "if-present": 1, "if-value": 2, "if-version": 2, "if-prefix": 1, "if-range": 2, "has": 2, "get": 1, "put": 2, "del": 1,
}

func parseTxn(args []string, hasVersion func(uint64) client.WriteOption, put func(key []byte, value string) client.Op) (txn client.Txn, err error) {
	branch := &txn.Then
	var n int // the operands of the current word
	for ; len(args) > 0; args = args[1+n:] {
		word := args[0]
		n = txnOperands[word]
		switch {
		case word == "else" && branch == &txn.Then:
			branch = &txn.Else
			continue
		case n == 0:
			return txn, fmt.Errorf("%q is neither a comparison nor an operation", word)
		case len(args) <= n:
			return txn, fmt.Errorf("the last %s lacks an argument", word)
		}
		switch key := []byte(args[1]); {
		case word == "get":
			*branch = append(*branch, client.GetOp(key))
		case word == "put":
			*branch = append(*branch, put(key, args[2]))
		case word == "del":
			*branch = append(*branch, client.DeleteOp(key))
		case len(txn.Then) > 0 || branch == &txn.Else:
			return txn, fmt.Errorf("%s is inside a branch: give all comparisons first", word)
		case word == "has":
			return txn, errors.New("has belongs to a range: give if-prefix or if-range before it")
		case word == "if-prefix", word == "if-range":
			r := client.Range{Prefix: key}
			if word == "if-range" {
				r = client.Range{Start: key, End: []byte(args[2])}
			}
			records, err := parseRecords(args[1+n:])
			if err != nil {
				return txn, err
			}
			txn.If = append(txn.If, client.CompareRange(r, records))
			n += 3 * len(records)
		default:
			condition, err := parseCondition(word, args[n], hasVersion)
			if err != nil {
				return txn, err
			}
			txn.If = append(txn.If, client.Compare(key, condition))
		}
	}
	return txn, nil
}

func parseCondition(word, operand string, hasVersion func(uint64) client.WriteOption) (client.WriteOption, error) {
	switch word {
	case "if-absent":
		return client.IfAbsent(), nil
	case "if-present":
		return client.IfPresent(), nil
	case "if-value":
		return client.IfValue([]byte(operand)), nil
	}
	version, err := parseTxnVersion(operand)
	return hasVersion(version), err
}

// parseRecords parses each "has KEY VERSION" at the start of the arguments.
func parseRecords(args []string) (records []client.Record, err error) {
	for ; len(args) >= 3 && args[0] == "has"; args = args[3:] {
		version, err := parseTxnVersion(args[2])
		if err != nil {
			return nil, err
		}
		records = append(records, client.Record{Key: []byte(args[1]), Version: version})
	}
	return records, nil
}

func parseTxnVersion(operand string) (uint64, error) {
	version, err := strconv.ParseUint(operand, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not a version: kv get -o json shows one", operand)
	}
	return version, nil
}

type txnView struct {
	Succeeded bool         `json:"succeeded"`
	Records   []recordView `json:"records"`
}

// showTxn prints the records that `kv txn` has read. It returns an error if a write has rolled the transaction
// back, if a read has failed, or if a comparison did not hold.
func (e *env) showTxn(cmd *cobra.Command, result client.TxnResult) error {
	if err := result.Err(); err != nil {
		return fmt.Errorf("the transaction was rolled back: %w", err)
	}
	view := txnView{Succeeded: result.Succeeded, Records: []recordView{}}
	for _, o := range result.Outcomes {
		if o.Err != nil {
			// Format the error with %s rather than %w. A wrapped refusal would make miructl exit with CodeRefused,
			// which promises that nothing was written, although the transaction has run.
			return fmt.Errorf("the transaction ran (comparisons held: %t), but a get failed: %s", result.Succeeded, o.Err.Error())
		}
		if o.Found {
			view.Records = append(view.Records, viewRecord(o.Record))
		}
	}
	err := e.show(cmd, view, func(out io.Writer) {
		for _, r := range view.Records {
			fmt.Fprintf(out, "%s\t%s\n", r.Key, *r.Value)
		}
	})
	if err == nil && !result.Succeeded {
		return exit.Negative(errors.New("a comparison does not hold"))
	}
	return err
}
