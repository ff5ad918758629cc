package geo

import "math"

// A geo index is a sorted set whose scores encode positions. The world map is a grid of 2^26 by 2^26 cells. A score
// interleaves the bits of a cell's column and row. On a coarser grid, all scores within one cell share their leading
// bits, and so form one range.
//
// These constants must match those of Redis, because clients store and compare scores and distances.
const (
	gridBits     = 26
	MaxLongitude = 180
	// MaxLatitude is the highest latitude, north or south, that a geo index accepts. A square Mercator map ends at
	// this latitude.
	MaxLatitude       = 85.05112878
	earthRadiusMeters = 6372797.560856
	radiansPerDegree  = math.Pi / 180
)

// Position is a point on the earth, in degrees.
type Position struct{ Longitude, Latitude float64 }

// Score returns the score with which a geo index stores the position.
func (p Position) Score() float64 { return float64(p.cell(gridBits).number()) }

// PositionOf converts a member's score to a position. A score encodes a cell of a grid that covers the earth, and the
// result is the middle of that cell. Every score is accepted, because ZADD can put any score into a geo index.
func PositionOf(score float64) Position {
	var number uint64
	if math.Abs(score) < 1<<63 { // outside this range the conversion's result depends on the processor
		number = uint64(int64(score))
	}
	c := Cell{bits: gridBits}
	for i := range 32 {
		c.row |= uint32(number>>(2*i)&1) << i
		c.column |= uint32(number>>(2*i+1)&1) << i
	}
	b := c.bounds()
	return Position{min((b.west+b.east)/2, MaxLongitude), min((b.south+b.north)/2, MaxLatitude)}
}

// Geohash returns the standard geohash string of a position. As in Redis, the eleventh character is always 0.
//
// A geohash covers latitudes up to 90 degrees, but the grid of a geo index ends at MaxLatitude. So the position's row
// is computed again for the larger range.
func (p Position) Geohash() []byte {
	const alphabet = "0123456789bcdefghjkmnpqrstuvwxyz"
	c := p.cell(gridBits)
	c.row = gridIndex(p.Latitude, 90, gridBits)
	number, text := c.number(), make([]byte, 0, 11)
	for shift := 2*gridBits - 5; shift >= 0; shift -= 5 {
		text = append(text, alphabet[number>>shift&31])
	}
	return append(text, '0')
}

// MetersTo returns the distance on a sphere, by the haversine formula.
func (p Position) MetersTo(q Position) float64 {
	from, to := radians(p.Latitude), radians(q.Latitude)
	if p.Longitude == q.Longitude {
		return earthRadiusMeters * math.Abs(to-from)
	}
	along, across := math.Sin((to-from)/2), math.Sin((radians(q.Longitude)-radians(p.Longitude))/2)
	sine := min(1, math.Sqrt(along*along+math.Cos(from)*math.Cos(to)*across*across))
	return 2 * earthRadiusMeters * arcsine(sine)
}

// arcsine is a more exact version of math.Asin, which loses several digits near 1 and often the last digit elsewhere.
// Clients would notice the loss, because STOREDIST stores distances with all digits. For small x (distances up to
// about 120 km), the function uses a Taylor series.
func arcsine(x float64) float64 {
	if square := x * x; square < 1e-4 {
		return x + x*square*(1.0/6+square*(3.0/40+square*(15.0/336+square*105/3456)))
	}
	return math.Atan2(x, math.Sqrt((1-x)*(1+x)))
}

// The explicit float64 keeps the compiler from using a fused multiply-add, which rounds differently. Otherwise the
// distance between two equal positions might not be zero.
func radians(degrees float64) float64 { return float64(degrees * radiansPerDegree) }

// Cell is one cell of a grid that divides the world map into 2^bits columns and 2^bits rows. As in Redis, a
// position exactly on the map's eastern or northern edge gets the column or row 2^bits, just outside the grid.
type Cell struct {
	column, row uint32
	bits        int
}

func (p Position) cell(bits int) Cell {
	return Cell{gridIndex(p.Longitude, MaxLongitude, bits), gridIndex(p.Latitude, MaxLatitude, bits), bits}
}

// gridIndex returns the column or row that contains a coordinate. The axis covers [-limit, limit] in 2^bits cells.
func gridIndex(degrees, limit float64, bits int) uint32 {
	return uint32(math.Ldexp((degrees+limit)/(2*limit), bits))
}

func (c Cell) number() (n uint64) {
	for i := range 32 {
		n |= uint64(c.row>>i&1)<<(2*i) | uint64(c.column>>i&1)<<(2*i+1)
	}
	return n
}

// Scores returns the range [from, to) of the sorted-set scores that encode the positions inside this grid cell.
func (c Cell) Scores() (from, to float64) {
	number, finer := c.number(), 2*(gridBits-c.bits)
	return float64(number << finer), float64((number + 1) << finer)
}

// moved returns the cell that lies the given numbers of cells to the east and north. The grid wraps around in both
// directions.
func (c Cell) moved(east, north int) Cell {
	last := uint32(1)<<c.bits - 1
	if east != 0 {
		c.column = (c.column + uint32(east)) & last
	}
	if north != 0 {
		c.row = (c.row + uint32(north)) & last
	}
	return c
}

// rectangle is a rectangle on the map, in degrees.
type rectangle struct{ west, east, south, north float64 }

func (c Cell) bounds() rectangle {
	edge := func(index uint32, limit float64) float64 {
		// The explicit float64 prevents a fused multiply-add, so that every processor rounds in the same way.
		return float64(math.Ldexp(float64(index), -c.bits)*2*limit) - limit
	}
	return rectangle{edge(c.column, MaxLongitude), edge(c.column+1, MaxLongitude), edge(c.row, MaxLatitude), edge(c.row+1, MaxLatitude)}
}
