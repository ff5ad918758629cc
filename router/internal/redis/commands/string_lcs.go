package commands

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

type lcsOptions struct {
	onlyLength, indexes, withLengths bool
	minLength                        int64
}

// commonRun is one match of LCS: consecutive bytes that occur in both strings, at the offsets inA and inB.
type commonRun struct{ inA, inB, length int }

func planLCS(p *Planner, args [][]byte) Reply {
	o, errText := parseLCS(args[3:])
	return p.compose(args[1:3], nil, func(k *composer) (collection.Value, error) {
		var values [2][]byte
		for i, key := range args[1:3] {
			var err error
			if values[i], _, err = k.get(key); errors.Is(err, commandError(errWrongType)) {
				return nullValue, commandError("ERR The specified keys must contain string values")
			} else if err != nil {
				return nullValue, err
			}
		}
		if errText != "" { // Redis reports a wrong type before an invalid option
			return nullValue, commandError(errText)
		}
		runs, err := commonRuns(k, values[0], values[1])
		if err == nil && o.indexes {
			err = k.hold(len(runs) * 8 * decodedValueBytes) // each match in the reply takes three arrays and five numbers
		}
		if err != nil {
			return nullValue, err
		}
		return o.result(values[0], runs), nil
	})
}

func parseLCS(args [][]byte) (o lcsOptions, errText string) {
	for ; len(args) > 0; args = args[1:] {
		switch option := wire.Lower(args[0]); {
		case option == "len":
			o.onlyLength = true
		case option == "idx":
			o.indexes = true
		case option == "withmatchlen":
			o.withLengths = true
		case option == "minmatchlen" && len(args) > 1:
			args = args[1:]
			var ok bool
			if o.minLength, ok = wire.ParseInt(args[0]); !ok {
				return o, ErrNotInteger
			}
		default:
			return o, ErrSyntax
		}
	}
	if o.onlyLength && o.indexes {
		return o, "ERR If you want both the length and indexes, please just use IDX."
	}
	return o, ""
}

// commonRuns returns a longest common subsequence as contiguous runs, last run first. If there are several such
// subsequences, it chooses the same one as Redis.
func commonRuns(k *composer, a, b []byte) (runs []commonRun, err error) {
	skipsA, err := lcsChoices(k, a, b)
	if err != nil {
		return nil, err
	}
	for i, j := len(a)-1, len(b)-1; i >= 0 && j >= 0; {
		switch pair := i*len(b) + j; {
		case a[i] == b[j]:
			end := i
			for i >= 0 && j >= 0 && a[i] == b[j] {
				i, j = i-1, j-1
			}
			runs = append(runs, commonRun{i + 1, j + 1, end - i})
		case skipsA[pair/8]>>(pair%8)&1 == 1:
			i--
		default:
			j--
		}
	}
	return runs, nil
}

// lcsChoices builds the table from which the caller traces a longest common subsequence, starting at the strings'
// ends. The table has one bit for each pair (i, j). If a[i] and b[j] differ, a set bit means "skip a[i]", and a clear
// bit means "skip b[j]".
//
// To save memory, the function keeps only one row of the algorithm's usual table of lengths.
func lcsChoices(k *composer, a, b []byte) (skipsA []byte, err error) {
	if (len(a)+1)*(len(b)+1) > maxLCSPairs {
		return nil, failCommand(redislimit.Work.Errorf("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"))
	}
	size := len(a)*len(b)/8 + 1
	if err := k.hold(size + 2*len(b)); err != nil {
		return nil, err
	}
	skipsA = make([]byte, size)
	// A uint16 suffices. A common subsequence is no longer than the shorter string, which the check above limits to
	// under 12,000 bytes.
	lengths := make([]uint16, len(b))
	pair, paced := 0, 0
	for i := range a {
		var length, withoutBoth uint16
		for j, withoutA := range lengths {
			if a[i] == b[j] {
				length = withoutBoth + 1
			} else if withoutA > length {
				length = withoutA
				skipsA[pair/8] |= 1 << (pair % 8)
			}
			lengths[j], withoutBoth = length, withoutA
			pair++
		}
		for ; paced+lcsPairsPerPace <= pair; paced += lcsPairsPerPace {
			if err := k.pace(); err != nil {
				return nil, err
			}
		}
	}
	return skipsA, nil
}

// pace checks the command's time limit, and may pause to let other jobs run. A long computation must call it
// regularly. Between two calls, it should use about as much CPU time as one request takes.
func (k *composer) pace() error {
	if err := k.job.CheckTime(k.name, k.began); err != nil {
		return err
	}
	return k.job.Pace(0)
}

func (o lcsOptions) result(a []byte, runs []commonRun) collection.Value {
	var common []byte
	for _, run := range slices.Backward(runs) {
		common = append(common, a[run.inA:run.inA+run.length]...)
	}
	length := intValue(int64(len(common)))
	switch {
	case o.onlyLength:
		return length
	case o.indexes:
		return listValue(collection.KindMap, bulkValue([]byte("matches")), o.matches(runs), bulkValue([]byte("len")), length)
	}
	return bulkValue(common)
}

func (o lcsOptions) matches(runs []commonRun) collection.Value {
	span := func(from, length int) collection.Value {
		return listValue(collection.KindArray, intValue(int64(from)), intValue(int64(from+length-1)))
	}
	var matches []collection.Value
	for _, run := range runs {
		if int64(run.length) < o.minLength {
			continue
		}
		match := []collection.Value{span(run.inA, run.length), span(run.inB, run.length), intValue(int64(run.length))}
		if !o.withLengths {
			match = match[:2]
		}
		matches = append(matches, listValue(collection.KindArray, match...))
	}
	return listValue(collection.KindArray, matches...)
}
