package commands

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const errSortScore = "ERR One or more scores can't be converted into double"

func sortCommands() []Row {
	const complexity = "O(N log N)"
	row := rowsOf("generic")
	rows := []Row{
		row("sort", -2, "write denyoom", "1.0.0", complexity, "Sort a list, set or sorted set, and return or store the result", planSort(true)).on(keyAndStore),
		row("sort_ro", -2, "readonly movablekeys", "7.0.0", complexity, "Sort a list, set or sorted set", planSort(false)),
	}
	for i := range rows {
		rows[i].Categories = "set sortedset list dangerous"
	}
	return rows
}

type sorting struct {
	key           []byte
	store         [][]byte // the destination key of STORE, or nil
	by            sortPattern
	gets          []sortPattern
	offset, count int64 // the arguments of LIMIT; a negative count means all elements
	descending    bool
	alpha         bool
	// unsorted is true if the BY pattern contains no "*", as in "BY nosort". Such a pattern turns sorting off.
	unsorted bool
}

func planSort(mayStore bool) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		s, errText := parseSort(args, mayStore)
		if errText != "" {
			return Fails(errText)
		}
		first := len(p.Requests)
		r := p.compose(args[1:2], s.store, s.run)
		p.Requests[first].DerivesKeys = s.by.star || slices.ContainsFunc(s.gets, func(get sortPattern) bool { return get.star })
		return r
	}
}

func parseSort(args [][]byte, mayStore bool) (s sorting, errText string) {
	s = sorting{key: args[1], by: sortPattern{self: true}, count: -1}
	for i := 2; i < len(args); i++ {
		switch option, operands := wire.Lower(args[i]), args[i+1:]; {
		case option == "asc", option == "desc":
			s.descending = option == "desc"
		case option == "alpha":
			s.alpha = true
		case option == "limit" && len(operands) >= 2:
			limit, ok := parseInts(operands[:2]...)
			if !ok {
				return s, ErrNotInteger
			}
			s.offset, s.count = max(0, limit[0]), limit[1]
			i += 2
		case option == "store" && len(operands) >= 1 && mayStore:
			s.store = operands[:1]
			i++
		case option == "by" && len(operands) >= 1:
			s.by = parseSortPattern(operands[0])
			s.unsorted = s.unsorted || !s.by.star
			i++
		case option == "get" && len(operands) >= 1:
			s.gets = append(s.gets, parseSortPattern(operands[0]))
			i++
		default:
			return s, ErrSyntax
		}
	}
	return s, ""
}

// run executes SORT. Its receiver is a copy, because a job may run several times and each run must start from
// the parsed arguments.
func (s sorting) run(k *composer) (collection.Value, error) {
	elements, err := s.selectElements(k)
	if err == nil && len(s.gets) > 0 {
		elements, err = s.lookUpGets(k, elements)
	}
	switch {
	case err != nil:
		return nullValue, err
	case s.store != nil:
		return k.replace(s.store[0], collection.Op{Code: collection.SortStore, Args: elements})
	}
	return bulkList(collection.KindArray, elements), nil
}

// selectElements returns the elements within LIMIT, in their final order.
func (s sorting) selectElements(k *composer) ([][]byte, error) {
	typ, exists, err := k.typeOf(s.key)
	if err != nil || !exists {
		return nil, err
	}
	var length collection.Code
	switch typ {
	case collection.List:
		length = collection.LLen
	case collection.SortedSet:
		length = collection.ZCard
	case collection.Set:
		length = collection.SCard
	default:
		return nil, commandError(errWrongType)
	}
	size, err := k.run(s.key, collection.Op{Code: length})
	if err != nil {
		return nil, err
	}
	from, to := min(s.offset, size.Int), size.Int
	if s.count >= 0 {
		to = from + min(s.count, size.Int-from)
	}
	switch {
	// If BY has turned sorting off and the key is a set, sort alphabetically anyway, because a set has no order.
	// Miruvor always does this, whereas Redis does it only in scripts and with STORE.
	case s.unsorted && typ == collection.Set:
		s.by, s.alpha = sortPattern{self: true}, true
	case s.unsorted && s.descending:
		elements, err := s.read(k, size.Int-to, size.Int-from)
		slices.Reverse(elements)
		return elements, err
	case s.unsorted:
		return s.read(k, from, to)
	}
	elements, err := s.read(k, 0, size.Int)
	if err == nil {
		err = s.sort(k, elements)
	}
	if err != nil {
		return nil, err
	}
	return elements[from:to], nil
}

// read returns the elements whose ranks lie in the half-open range [from, to).
func (s sorting) read(k *composer, from, to int64) ([][]byte, error) {
	if from == to {
		return nil, nil
	}
	if err := k.expect(to-from, resultOverhead); err != nil {
		return nil, err
	}
	k.enough = to - from
	result := resultList{composer: k}
	for chunk, err := range k.members(s.key, uint64(from)) {
		if err != nil {
			return nil, err
		}
		missing := int(to-from) - len(result.items)
		if !result.add(chunk[:min(len(chunk), missing)]) || len(chunk) >= missing {
			break
		}
	}
	return result.items, result.err
}

func (s sorting) sort(k *composer, elements [][]byte) error {
	type weighted struct {
		element, weight []byte
		score           float64
	}
	weights, err := s.by.lookUp(k, elements)
	if err != nil {
		return err
	}
	all := make([]weighted, len(elements))
	for i, weight := range weights {
		all[i] = weighted{element: elements[i], weight: weight}
		if s.alpha || len(weight) == 0 {
			continue
		}
		score, ok := parseFloat(bytes.TrimLeft(weight, " \t\n\v\f\r"))
		if !ok {
			return commandError(errSortScore)
		}
		all[i].score = score
	}
	slices.SortStableFunc(all, func(a, b weighted) int {
		if s.descending {
			a, b = b, a
		}
		switch {
		case !s.alpha:
			return cmp.Or(cmp.Compare(a.score, b.score), bytes.Compare(a.element, b.element))
		case a.weight == nil && b.weight != nil:
			return -1
		case a.weight != nil && b.weight == nil:
			return 1
		}
		return bytes.Compare(a.weight, b.weight)
	})
	for i := range all {
		elements[i] = all[i].element
	}
	return nil
}

// lookUpGets returns the values that the GET patterns of SORT select. The result has all values for the first
// element, then all values for the second, and so on.
func (s sorting) lookUpGets(k *composer, elements [][]byte) ([][]byte, error) {
	columns := resultList{composer: k}
	for _, pattern := range s.gets {
		column, err := pattern.lookUp(k, elements)
		if err != nil || !columns.add(column) {
			return nil, cmp.Or(err, columns.err)
		}
	}
	rows := make([][]byte, 0, len(columns.items))
	for row := range elements {
		for column := range s.gets {
			rows = append(rows, columns.items[column*len(elements)+row])
		}
	}
	return rows, nil
}

// sortPattern is the argument of BY or GET in SORT. "#" stands for the element being sorted. A pattern such as
// "weight_*" names a key, with the element in place of the first "*". "weight_*->f" names the field f of the hash at
// that key.
type sortPattern struct {
	self, star            bool
	prefix, suffix, field []byte
}

func parseSortPattern(text []byte) sortPattern {
	p := sortPattern{self: string(text) == "#"}
	p.prefix, p.suffix, p.star = bytes.Cut(text, []byte("*"))
	if suffix, field, _ := bytes.Cut(p.suffix, []byte("->")); len(field) > 0 {
		p.suffix, p.field = suffix, field
	}
	return p
}

// lookUp substitutes each element into a BY or GET pattern of SORT, and returns the values of the resulting keys or
// hash fields. A missing value is nil. The user's permission is checked for each key that is read (C24).
func (p sortPattern) lookUp(k *composer, elements [][]byte) ([][]byte, error) {
	switch {
	case p.self:
		return elements, nil
	case !p.star || len(p.prefix)+len(p.suffix) > MaxKeyBytes:
		return make([][]byte, len(elements)), nil
	}
	values := make([][]byte, 0, len(elements))
	for chunk := range slices.Chunk(elements, sortKeysPerRead) {
		keys := make([][]byte, len(chunk))
		for i, element := range chunk {
			keys[i] = slices.Concat(p.prefix, element, p.suffix)
		}
		if err := k.prefetch(keys); err != nil {
			return nil, err
		}
		for _, key := range keys {
			value, err := p.valueOf(k, key)
			if err != nil && !errors.Is(err, commandError(errWrongType)) {
				return nil, err
			}
			values = append(values, value)
		}
	}
	return values, nil
}

func (p sortPattern) valueOf(k *composer, key []byte) ([]byte, error) {
	if p.field == nil {
		value, exists, err := k.get(key)
		if err != nil || !exists {
			return nil, err
		}
		return notNil(value), nil
	}
	value, err := k.run(key, collection.Op{Code: collection.HGet, Args: [][]byte{p.field}})
	if err != nil || value.Kind == collection.KindNull {
		return nil, err
	}
	return notNil(value.Bytes), nil
}
