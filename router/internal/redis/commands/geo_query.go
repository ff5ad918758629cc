package commands

import (
	"cmp"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection/geo"
)

// The options of GEOSEARCH that give the center and the shape.
const (
	fromPosition, fromMember = "fromlonlat", "frommember"
	byRadius, byBox          = "byradius", "bybox"
)

// geoSyntax describes the syntax of a geo search command, such as GEOSEARCH or GEORADIUS.
type geoSyntax struct {
	// center says how the command gives the center of the search. It is fromPosition for GEORADIUS, and fromMember
	// for GEORADIUSBYMEMBER. It is empty for GEOSEARCH, where the client chooses with an option.
	center string
	stores bool
}

type geoQuery struct {
	geo.Query
	syntax geoSyntax
	key    []byte
	store  [][]byte // the destination key, or nil if the result is not stored

	// "from" is the option that gave the center of the search, such as FROMMEMBER. "by" is the option that gave its
	// shape, such as BYBOX.
	from, by string
	// members holds the member named by each FROMMEMBER option. If the option is repeated, all these members must
	// exist, and the last one is the center of the search.
	members    [][]byte
	unitMeters float64
	storeDist  bool

	withDist, withHash, withCoord bool

	// badRadius and badOptions hold error replies that the parser has saved for later. As in Redis, an error about
	// the key or the center member must be reported first.
	//   - badRadius is set if the radius of GEORADIUSBYMEMBER is invalid. It is ignored if the key is missing.
	//   - badOptions is set if an option is invalid.
	badRadius, badOptions string
}

func (s geoSyntax) parse(args [][]byte) *geoQuery {
	q, options := &geoQuery{syntax: s, key: args[1], from: s.center}, args[2:]
	switch {
	case s.center == fromPosition:
		q.Area.Center, q.badOptions = parsePosition(args[2:])
		q.badOptions = cmp.Or(q.badOptions, q.parseRadius(args[4:]))
		options = args[6:]
	case s.center == fromMember:
		q.badRadius = q.parseRadius(args[3:])
		q.members, options = args[2:3], args[5:]
	case s.stores:
		q.store, q.key, options = args[1:2], args[2], args[3:]
	}
	for len(options) > 0 && q.badOptions == "" {
		options, q.badOptions = q.parseOption(wire.Lower(options[0]), options[1:])
	}
	q.badOptions = cmp.Or(q.badOptions, q.validate(string(args[0])))
	if q.Count > 0 && !q.TakesAny {
		q.Order = cmp.Or(q.Order, 1)
	}
	return q
}

func (q *geoQuery) parseOption(option string, args [][]byte) (rest [][]byte, errText string) {
	switch {
	case option == "withdist":
		q.withDist = true
	case option == "withhash":
		q.withHash = true
	case option == "withcoord":
		q.withCoord = true
	case option == "any":
		q.TakesAny = true
	case option == "asc":
		q.Order = 1
	case option == "desc":
		q.Order = -1
	case option == "count" && len(args) > 0:
		if _, ok := wire.ParseInt(args[0]); !ok {
			return nil, ErrNotInteger
		}
		q.Count, errText = parseAtLeast(args[0], 1, "ERR COUNT must be > 0")
		return args[1:], errText
	case q.syntax.center == "":
		return q.parseSearchOption(option, args)
	case isGeoStore(option) && q.syntax.stores && len(args) > 0:
		q.store, q.storeDist = args[:1], option == "storedist"
		return args[1:], ""
	default:
		return nil, ErrSyntax
	}
	return args, ""
}

func isGeoStore(option string) bool { return option == "store" || option == "storedist" }

// parseSearchOption reads an option that only GEOSEARCH and GEOSEARCHSTORE have.
func (q *geoQuery) parseSearchOption(option string, args [][]byte) (rest [][]byte, errText string) {
	switch {
	case option == "storedist" && q.syntax.stores:
		q.storeDist = true
		return args, ""
	case option == fromMember && len(args) >= 1 && q.from != fromPosition:
		q.from, q.members = option, append(q.members, args[0])
		return args[1:], ""
	case option == fromPosition && len(args) >= 2 && q.from != fromMember:
		q.from = option
		q.Area.Center, errText = parsePosition(args)
		return args[2:], errText
	case option == byRadius && len(args) >= 2 && q.by != byBox:
		return args[2:], q.parseRadius(args)
	case option == byBox && len(args) >= 3 && q.by != byRadius:
		return args[3:], q.parseBox(args)
	}
	return nil, ErrSyntax
}

func (q *geoQuery) parseRadius(args [][]byte) (errText string) {
	q.by = byRadius
	radius, ok := parseFloat(args[0])
	switch {
	case !ok:
		return "ERR need numeric radius"
	case radius < 0:
		return "ERR radius cannot be negative"
	}
	return q.setSize(radius, radius, args[1])
}

func (q *geoQuery) parseBox(args [][]byte) (errText string) {
	q.by, q.Area.IsBox = byBox, true
	width, hasWidth := parseFloat(args[0])
	height, hasHeight := parseFloat(args[1])
	switch {
	case !hasWidth:
		return "ERR need numeric width"
	case !hasHeight:
		return "ERR need numeric height"
	case width < 0 || height < 0:
		return "ERR height or width cannot be negative"
	}
	return q.setSize(width/2, height/2, args[2])
}

func (q *geoQuery) setSize(HalfWidth, HalfHeight float64, unit []byte) (errText string) {
	q.unitMeters, errText = parseUnit(unit)
	q.Area.HalfWidth, q.Area.HalfHeight = HalfWidth*q.unitMeters, HalfHeight*q.unitMeters
	return errText
}

// validate checks the combination of options. It takes the command's name as the client wrote it, for the error
// reply.
func (q *geoQuery) validate(name string) (errText string) {
	const incompatible = " is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
	switch storesDetails := q.store != nil && q.details() > 0; {
	case storesDetails && q.syntax.center == "":
		return "ERR GEOSEARCHSTORE" + incompatible
	case storesDetails:
		return "ERR STORE option in GEORADIUS" + incompatible
	case q.from == "":
		return "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + name
	case q.by == "":
		return "ERR exactly one of BYRADIUS and BYBOX can be specified for " + name
	case q.TakesAny && q.Count == 0:
		return "ERR the ANY argument requires COUNT argument"
	}
	return ""
}

// details returns how many of WITHDIST, WITHHASH and WITHCOORD are set. Each adds one value per member to the reply.
func (q *geoQuery) details() (n int) {
	for _, wanted := range []bool{q.withDist, q.withHash, q.withCoord} {
		if wanted {
			n++
		}
	}
	return n
}
