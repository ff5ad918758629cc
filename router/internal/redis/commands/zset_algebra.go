package commands

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// scoredAlgebra describes one of three operations: union, intersection or difference. Its inputs may be sorted sets
// or plain sets.
//
// The inputs are read in pages, so an input may be larger than the reply of one op. An intersection reads only its
// smallest input completely, and a difference only its first input. The members of that input are then looked up in
// the others.
type scoredAlgebra struct {
	// compute calculates the union, intersection or difference. It passes the resulting members to emit in chunks,
	// and stops early if emit returns false.
	compute func(q *scoredQuery, k *composer, emit func([]scoredMember) bool) error
	store   collection.Code
	// options lists the options that this set operation accepts, such as WEIGHTS for a union. WITHSCORES is handled
	// separately.
	options []string
}

var (
	scoredUnion        = scoredAlgebra{(*scoredQuery).unite, collection.ZUnionStore, []string{"weights", "aggregate"}}
	scoredIntersection = scoredAlgebra{(*scoredQuery).intersect, collection.ZInterStore, []string{"weights", "aggregate"}}
	scoredDifference   = scoredAlgebra{(*scoredQuery).subtract, collection.ZDiffStore, nil}
)

func (a scoredAlgebra) planResult(p *Planner, args [][]byte) Reply {
	q, errText := parseScoredQuery(p.Name, args, 1, append([]string{"withscores"}, a.options...))
	if errText != "" {
		return Fails(errText)
	}
	return p.compose(q.keys, nil, func(k *composer) (collection.Value, error) {
		members, err := a.collect(q, k)
		if err == nil {
			err = k.hold(2 * len(members) * decodedValueBytes)
		}
		if err != nil {
			return nullValue, err
		}
		return scoredList(members, q.withScores), nil
	})
}

func (a scoredAlgebra) planStore(p *Planner, args [][]byte) Reply {
	q, errText := parseScoredQuery(p.Name, args, 2, a.options)
	if errText != "" {
		return Fails(errText)
	}
	return p.compose(q.keys, args[1:2], func(k *composer) (collection.Value, error) {
		members, err := a.collect(q, k)
		if err != nil {
			return nullValue, err
		}
		return k.storeScored(args[1], a.store, members)
	})
}

func planZInterCard(p *Planner, args [][]byte) Reply {
	q, errText := parseScoredQuery(p.Name, args, 1, []string{"limit"})
	if errText != "" {
		return Fails(errText)
	}
	limit := cmp.Or(q.limit, math.MaxInt64)
	return p.compose(q.keys, nil, func(k *composer) (collection.Value, error) {
		k.enough = limit
		count := int64(0)
		err := q.intersect(k, func(members []scoredMember) bool {
			count += int64(len(members))
			return count < limit
		})
		return intValue(min(count, limit)), err
	})
}

// collect computes the union, intersection or difference, and returns all its members, sorted by score and then by
// name.
func (a scoredAlgebra) collect(q *scoredQuery, k *composer) (result []scoredMember, err error) {
	var holdErr error
	err = a.compute(q, k, func(members []scoredMember) bool {
		size := 0
		for _, m := range members {
			size += scoredMemberBytes + len(m.member)
			// Copy the member. It points into the buffer of a whole reply, and would keep that buffer in memory.
			result = append(result, scoredMember{bytes.Clone(m.member), m.score})
		}
		holdErr = k.hold(size)
		return holdErr == nil
	})
	slices.SortFunc(result, func(a, b scoredMember) int {
		return cmp.Or(cmp.Compare(a.score, b.score), bytes.Compare(a.member, b.member))
	})
	return result, cmp.Or(err, holdErr)
}

func scoredList(members []scoredMember, withScores bool) collection.Value {
	kind, width := collection.KindArray, 1
	if withScores {
		kind, width = collection.KindPairs, 2
	}
	items := make([]collection.Value, 0, width*len(members))
	for _, m := range members {
		items = append(items, bulkValue(m.member))
		if withScores {
			items = append(items, doubleValue(m.score))
		}
	}
	return listValue(kind, items...)
}

// scoredQuery holds the arguments of ZUNION and its relatives.
type scoredQuery struct {
	keys    [][]byte
	weights []float64
	// combine implements AGGREGATE. It merges a member's weighted score from one input into that member's running
	// total.
	combine    func(total, score float64) float64
	withScores bool
	limit      int64
	// badOptions is the error reply for invalid options. It is reported only after the keys' types have been checked,
	// because WRONGTYPE takes precedence in Redis.
	badOptions string
}

// scoreAggregates maps each value of the AGGREGATE option to the function that merges a score into a member's total.
// The score can be NaN, because applying a weight may multiply zero by infinity. MIN and MAX ignore such a score, and
// SUM returns zero.
var scoreAggregates = map[string]func(total, score float64) float64{
	"sum": func(total, score float64) float64 { return zeroIfNaN(total + score) },
	"min": func(total, score float64) float64 {
		if score < total {
			return score
		}
		return total
	},
	"max": func(total, score float64) float64 {
		if score > total {
			return score
		}
		return total
	},
}

func zeroIfNaN(f float64) float64 {
	if math.IsNaN(f) {
		return 0
	}
	return f
}

// parseScoredQuery reads the arguments "numkeys key [key ...]", which begin at args[at], and the allowed options
// after them.
func parseScoredQuery(name string, args [][]byte, at int, allowed []string) (q *scoredQuery, errText string) {
	if _, ok := wire.ParseInt(args[at]); !ok {
		return nil, ErrNotInteger
	}
	keys, options, errText := parseNumKeys(args, at, "ERR at least 1 input key is needed for '"+name+"' command", ErrSyntax)
	q = &scoredQuery{keys: keys, weights: slices.Repeat([]float64{1}, len(keys)), combine: scoreAggregates["sum"]}
	for len(options) > 0 && q.badOptions == "" {
		option := wire.Lower(options[0])
		if !slices.Contains(allowed, option) {
			option = ""
		}
		options, q.badOptions = q.parseOption(option, options[1:])
	}
	return q, errText
}

func (q *scoredQuery) parseOption(option string, args [][]byte) (rest [][]byte, errText string) {
	switch {
	case option == "withscores":
		q.withScores = true
		return args, ""
	case option == "weights" && len(args) >= len(q.weights):
		for i := range q.weights {
			var ok bool
			if q.weights[i], ok = parseFloat(args[i]); !ok {
				return nil, "ERR weight value is not a float"
			}
		}
		return args[len(q.weights):], ""
	case option == "aggregate" && len(args) > 0 && scoreAggregates[wire.Lower(args[0])] != nil:
		q.combine = scoreAggregates[wire.Lower(args[0])]
		return args[1:], ""
	case option == "limit" && len(args) > 0:
		q.limit, errText = parseAtLeast(args[0], 0, "ERR LIMIT can't be negative")
		return args[1:], errText
	}
	return nil, ErrSyntax
}

// scoredInput is one input of a command such as ZUNION: a sorted set or a plain set.
type scoredInput struct {
	key    []byte
	weight float64
	size   int64
}

// inputs returns the key, weight and size of each input set. It does not stop at an empty set, so that the type of
// every key is checked.
func (q *scoredQuery) inputs(k *composer) ([]scoredInput, error) {
	inputs := make([]scoredInput, len(q.keys))
	for i, key := range q.keys {
		size, err := k.run(key, collection.Op{Code: collection.ZInputLen})
		if err != nil {
			return nil, err
		}
		inputs[i] = scoredInput{key, q.weights[i], size.Int}
	}
	if q.badOptions != "" {
		return nil, commandError(q.badOptions)
	}
	return inputs, nil
}

// smallestFirst sorts the inputs by size. Redis adds scores in that order, and the order affects the rounding of a
// floating-point sum.
func smallestFirst(inputs []scoredInput) {
	slices.SortStableFunc(inputs, func(a, b scoredInput) int { return cmp.Compare(a.size, b.size) })
}

func (q *scoredQuery) unite(k *composer, emit func([]scoredMember) bool) error {
	inputs, err := q.inputs(k)
	if err != nil {
		return err
	}
	smallestFirst(inputs)
	if err := k.expect(inputs[len(inputs)-1].size, 2*scoredMemberBytes); err != nil {
		return err
	}
	totals := map[string]float64{}
	for _, in := range inputs {
		for page, err := range in.pages(k) {
			if err != nil {
				return err
			}
			if err := k.hold(q.addToTotals(totals, page)); err != nil {
				return err
			}
		}
	}
	for member, total := range totals {
		if !emit([]scoredMember{{[]byte(member), total}}) {
			break
		}
	}
	return nil
}

// addToTotals merges a page of members into their total scores, and returns the memory that the new members
// take.
func (q *scoredQuery) addToTotals(totals map[string]float64, page []scoredMember) (grown int) {
	for _, m := range page {
		if total, found := totals[string(m.member)]; found {
			m.score = q.combine(total, m.score)
		} else {
			grown += scoredMemberBytes + len(m.member)
		}
		totals[string(m.member)] = m.score
	}
	return grown
}

func (q *scoredQuery) intersect(k *composer, emit func([]scoredMember) bool) error {
	inputs, err := q.inputs(k)
	if err != nil {
		return err
	}
	smallestFirst(inputs)
	return filterScored(k, inputs, emit, func(m *scoredMember, in scoredInput, other collection.Value) bool {
		m.score = q.combine(m.score, other.Float*in.weight)
		return !other.IsNull()
	})
}

func (q *scoredQuery) subtract(k *composer, emit func([]scoredMember) bool) error {
	inputs, err := q.inputs(k)
	if err != nil {
		return err
	}
	return filterScored(k, inputs, emit, func(_ *scoredMember, _ scoredInput, other collection.Value) bool { return other.IsNull() })
}

// scoredFilter decides whether the member m belongs in the result of a command such as ZINTER or ZDIFF. m comes from
// one input set, and has been looked up in a second set, "in". The argument "other" is m's score there, or null if m
// is absent. The filter may change m's score.
type scoredFilter func(m *scoredMember, in scoredInput, other collection.Value) bool

// filterScored computes an intersection or difference of the input sets. It looks up each member of the first set in
// every other set, and calls keep() after each lookup. A member is passed to emit() if all those calls return true.
func filterScored(k *composer, inputs []scoredInput, emit func([]scoredMember) bool, keep scoredFilter) error {
	for page, err := range inputs[0].pages(k) {
		for i := 1; i < len(inputs) && len(page) > 0 && err == nil; i++ {
			page, err = inputs[i].filter(k, page, keep)
		}
		if err != nil || !emit(page) {
			return err
		}
	}
	return nil
}

// pages yields the members of the input set, one slice (page) at a time. Each score is multiplied by the set's
// weight. The caller owns the slices. If it keeps any members, it must charge their memory to the job.
func (in scoredInput) pages(k *composer) iter.Seq2[[]scoredMember, error] {
	return func(yield func([]scoredMember, error) bool) {
		for offset := int64(0); offset < in.size; {
			page, err := in.page(k, offset)
			if !yield(page, err) || len(page) == 0 {
				return
			}
			offset += int64(len(page))
		}
	}
}

func (in scoredInput) page(k *composer, offset int64) ([]scoredMember, error) {
	defer k.job.ReleaseTo(k.job.Held())
	pairs, err := k.run(in.key, k.shortened(collection.Op{Code: collection.ZInputPage, Ints: []int64{offset}}, offset))
	page := scoredMembersOf(pairs)
	for i := range page {
		page[i].score = zeroIfNaN(page[i].score * in.weight)
	}
	return page, err
}

func (in scoredInput) filter(k *composer, page []scoredMember, keep scoredFilter) ([]scoredMember, error) {
	defer k.job.ReleaseTo(k.job.Held())
	lookup := collection.Op{Code: collection.ZInputScores, Args: make([][]byte, len(page))}
	for i, m := range page {
		lookup.Args[i] = m.member
	}
	scores, err := k.run(in.key, lookup)
	kept := page[:0]
	for i, score := range scores.Items {
		if keep(&page[i], in, score) {
			kept = append(kept, page[i])
		}
	}
	return kept, err
}
