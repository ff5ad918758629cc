package commands

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const errNumFields = "ERR numfields should be greater than 0 and match the provided number of fields"

// combinedHashCommands returns the commands that do two things to the fields of a hash, such as get and delete them.
// They have the syntax and the errors of Valkey 9.1. The router builds each command from the ops of simpler commands
// (C16), so stores need no new ops.
func combinedHashCommands() []Row {
	const since, cost = "8.0.0", "O(log N) for each field"
	row := rowsOf("hash")
	return []Row{
		row("hsetex", -6, "write denyoom fast", since, cost, "Set fields of a hash and their expiry", planHSetEx),
		row("hgetex", -5, "write fast", since, cost, "Get fields of a hash and change their expiry", planHGetEx),
		row("hgetdel", -5, "write fast", since, cost, "Get fields of a hash and delete them", planHGetDel),
	}
}

type hsetEx struct {
	key           []byte
	pairs, fields [][]byte
	keyTest       string // the condition on the key's existence: "nx", "xx", or "" for none
	fieldTest     string // the condition on the fields' existence: "fnx", "fxx", or "" for none
	keepTTL       bool
	expire        *collection.Op // the op that sets the fields' expiry; nil if the command gives no expiry time
}

func planHSetEx(p *Planner, args [][]byte) Reply {
	h, errText := parseHSetEx(p.Name, args)
	switch {
	case errText != "":
		return Fails(errText)
	case h.keyTest != "" || h.fieldTest != "" || h.keepTTL:
		return p.compose(args[1:2], args[1:2], h.run)
	case h.expire != nil:
		// Pass nil as the keys that the command reads, so that the user needs no permission to read the hash.
		return p.compose(nil, args[1:2], h.run)
	}
	p.op(h.key, collection.Op{Code: collection.HSet, Args: h.pairs})
	return onOp(func(w *wire.Writer, _ collection.Value) { w.Int(1) })
}

func parseHSetEx(name string, args [][]byte) (h *hsetEx, errText string) {
	h = &hsetEx{key: args[1]}
	options, counted := cutAtFields(args[2:], 2)
	var expiry setOptions
	for i := 0; i < len(options); i++ {
		switch option := wire.Lower(options[i]); {
		case (option == "nx" || option == "xx") && cmp.Or(h.keyTest, option) == option:
			h.keyTest = option
		case (option == "fnx" || option == "fxx") && cmp.Or(h.fieldTest, option) == option:
			h.fieldTest = option
		default:
			used := expiry.takeExpiry(option, options[i+1:], "keepttl")
			if used < 0 {
				return nil, ErrSyntax
			}
			i += used
		}
	}
	if h.pairs, errText = parseCounted(counted, 2); errText != "" {
		return nil, errText
	}
	h.fields = make([][]byte, len(h.pairs)/2)
	for i := range h.fields {
		h.fields[i] = h.pairs[2*i]
	}
	h.keepTTL = expiry.option == "keepttl"
	h.expire, errText = fieldExpiryOp(name, &expiry, h.fields)
	return h, errText
}

func (h *hsetEx) run(k *composer) (collection.Value, error) {
	if h.keyTest != "" {
		size, err := k.run(h.key, collection.Op{Code: collection.HLen})
		if exists := size.Int > 0; err != nil || exists != (h.keyTest == "xx") {
			return intValue(0), err
		}
	}
	var expiries collection.Value
	if h.fieldTest != "" || h.keepTTL {
		var err error
		expiries, err = k.run(h.key, collection.Op{Code: collection.HPExpiresAt, Args: h.fields})
		if err != nil || slices.ContainsFunc(expiries.Items, h.failsFieldTest) {
			return intValue(0), err
		}
	}
	_, err := k.run(h.key, collection.Op{Code: collection.HSet, Args: h.pairs})
	switch {
	case err != nil:
	case h.keepTTL:
		err = h.restoreExpiries(k, expiries.Items)
	case h.expire != nil:
		_, err = k.run(h.key, *h.expire)
	}
	return intValue(1), err
}

// failsFieldTest reports whether a field violates FNX or FXX. The argument is the reply of the op HPExpiresAt for
// that field, which shows whether the field exists.
func (h *hsetEx) failsFieldTest(expiry collection.Value) bool {
	exists := expiry.Int != collection.NoSuchField
	return h.fieldTest != "" && exists != (h.fieldTest == "fxx")
}

// restoreExpiries implements the option KEEPTTL of HSETEX. Setting a field clears its expiry, so this method sets the
// old expiry times again. It runs one op for each distinct time.
func (h *hsetEx) restoreExpiries(k *composer, expiries []collection.Value) error {
	fieldsAt := map[int64][][]byte{}
	for i, expiry := range expiries {
		if expiry.Int > 0 {
			fieldsAt[expiry.Int] = append(fieldsAt[expiry.Int], h.fields[i])
		}
	}
	for _, ms := range slices.Sorted(maps.Keys(fieldsAt)) {
		restore := collection.Op{Code: collection.HExpire, Flags: collection.ExpireAt, Ints: []int64{ms}, Args: fieldsAt[ms]}
		if _, err := k.run(h.key, restore); err != nil {
			return err
		}
	}
	return nil
}

func planHGetEx(p *Planner, args [][]byte) Reply {
	options, counted := cutAtFields(args[2:], 1)
	expiry, ok := takeGetExOptions(options)
	if !ok {
		return Fails(ErrSyntax)
	}
	fields, errText := parseCounted(counted, 1)
	if errText != "" {
		return Fails(errText)
	}
	change, errText := fieldExpiryOp(p.Name, &expiry, fields)
	if errText != "" {
		return Fails(errText)
	}
	key, get := args[1], collection.Op{Code: collection.HMGet, Args: fields}
	if change == nil {
		return p.op(key, get)
	}
	return p.compose(args[1:2], args[1:2], func(k *composer) (collection.Value, error) {
		values, err := k.run(key, get)
		if err != nil {
			return nullValue, err
		}
		results, err := k.run(key, *change)
		for i, result := range results.Items {
			// Reply with null for a field that the expiry op did not find. This matters if the command names a field
			// twice with an expiry in the past: the first occurrence deletes the field, so the second must return
			// null.
			if result.Int == collection.NoSuchField {
				values.Items[i] = nullValue
			}
		}
		return values, err
	})
}

func planHGetDel(p *Planner, args [][]byte) Reply {
	if wire.Lower(args[2]) != "fields" {
		return Fails(ErrSyntax)
	}
	key := args[1]
	fields, errText := parseCounted(args[3:], 1)
	if errText != "" {
		return Fails(errText)
	}
	return p.compose(args[1:2], args[1:2], func(k *composer) (collection.Value, error) {
		values, err := k.run(key, collection.Op{Code: collection.HMGet, Args: fields})
		if err != nil {
			return nullValue, err
		}
		deleted := map[string]bool{}
		for i, field := range fields {
			if deleted[string(field)] {
				values.Items[i] = nullValue
			}
			deleted[string(field)] = true
		}
		_, err = k.run(key, collection.Op{Code: collection.HDel, Args: fields})
		return values, err
	})
}

// cutAtFields splits the arguments of a command such as HSETEX into its options and its list of fields. That list is
// the "numfields field ..." after the word FIELDS. Both results are empty if FIELDS is missing or is the last
// argument. "width" is the number of arguments per field.
func cutAtFields(args [][]byte, width int) (options, counted [][]byte) {
	at := slices.IndexFunc(args[:len(args)-1], func(arg []byte) bool { return len(arg) == len("fields") && wire.Lower(arg) == "fields" })
	if at < 0 {
		return nil, nil
	}
	counted, trailing := cutTrailingOptions(args[at+1:], width)
	return slices.Concat(args[:at], trailing), counted
}

var fieldOptions = []string{"nx", "xx", "gt", "lt", "fnx", "fxx", "ex", "px", "exat", "pxat", "keepttl", "persist"}

// cutTrailingOptions splits "numfields field ... option ..." into the list of fields and the options. Redis 8 accepts
// options after the fields as well as before them. If the first word after the fields is not an option, the client
// has miscounted the fields, and nothing is split off.
func cutTrailingOptions(args [][]byte, width int) (counted, options [][]byte) {
	n, ok := wire.ParseInt(args[0])
	if !ok || n < 1 || n > int64((len(args)-2)/width) {
		return args, nil
	}
	end := 1 + int(n)*width
	if !slices.Contains(fieldOptions, wire.Lower(args[end])) {
		return args, nil
	}
	return args[:end], args[end:]
}

// parseCounted reads a count of fields, followed by that many fields. "width" is the number of arguments per field,
// such as 2 for a field and its value.
func parseCounted(args [][]byte, width int) (rest [][]byte, errText string) {
	if len(args) == 0 {
		return nil, errNumFields
	}
	n, ok := wire.ParseInt(args[0])
	rest = args[1:]
	switch {
	case !ok:
		return nil, ErrNotInteger
	case n < 1, len(rest)%width != 0, n != int64(len(rest)/width):
		return nil, errNumFields
	}
	return rest, ""
}

// fieldExpiryOp returns the op that applies the expiry option in o to the fields. It returns nil if there is no
// such option, or for KEEPTTL.
func fieldExpiryOp(name string, o *setOptions, fields [][]byte) (op *collection.Op, errText string) {
	unit, flags, latest := int64(1), uint32(0), int64(collection.MaxFieldExpiry)
	switch o.option {
	case "", "keepttl":
		return nil, ""
	case "persist":
		return &collection.Op{Code: collection.HPersist, Args: fields}, ""
	case "exat", "pxat":
		flags = collection.ExpireAt
	default:
		latest -= time.Now().UnixMilli()
	}
	if o.option == "ex" || o.option == "exat" {
		unit = 1000
	}
	n, ok := wire.ParseInt(o.time)
	switch {
	case !ok:
		return nil, ErrNotInteger
	case n < 0, n > latest/unit:
		return nil, errExpireTime(name)
	}
	return &collection.Op{Code: collection.HExpire, Flags: flags, Ints: []int64{n * unit}, Args: fields}, ""
}
