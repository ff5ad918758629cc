package geo

import (
	"math"
	"slices"
)

// Area is the circle or box in which a command such as GEOSEARCH looks for members.
type Area struct {
	Center Position
	IsBox  bool
	// HalfWidth and HalfHeight are in meters. For a circle both are the radius.
	HalfWidth, HalfHeight float64
}

// measure returns the distance of a position from the area's center, and whether the position lies in the area.
func (a Area) measure(p Position) (meters float64, inside bool) {
	meters = a.Center.MetersTo(p)
	if !a.IsBox {
		return meters, meters <= a.HalfWidth
	}
	corner := Position{a.Center.Longitude, p.Latitude}
	return meters, corner.MetersTo(a.Center) <= a.HalfHeight && p.MetersTo(corner) <= a.HalfWidth
}

// Cells returns the grid cells to search: the cell with the area's center, and those of its eight neighbours that
// overlap the area. The size and order of the cells match Redis, so that an unsorted reply lists its members in the
// same order as there.
func (a Area) Cells() (cells []Cell) {
	reach := a.bounds()
	middle := a.Center.cell(a.cellBits())
	low, high := middle.moved(-1, -1).bounds(), middle.moved(1, 1).bounds()
	tooSmall := reach.west < low.west || reach.south < low.south || reach.east > high.east || reach.north > high.north
	if tooSmall && middle.bits > 1 {
		middle = a.Center.cell(middle.bits - 1)
	}
	own := middle.bounds()
	for _, to := range []struct{ east, north int }{{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}} {
		unreached := (to.east < 0 && reach.west > own.west) || (to.east > 0 && reach.east < own.east) ||
			(to.north < 0 && reach.south > own.south) || (to.north > 0 && reach.north < own.north)
		cell := middle.moved(to.east, to.north)
		// On the coarsest grid (1 bit), keep even the cells that the search area does not seem to reach. The area is
		// then so large that its bounding box may cross a pole, and cannot be trusted.
		if (!unreached || middle.bits == 1) && !slices.Contains(cells, cell) {
			cells = append(cells, cell)
		}
	}
	return cells
}

// bounds returns a rectangle around the area. It measures the width at the side that is nearer to a pole, where
// the same distance spans more degrees.
func (a Area) bounds() rectangle {
	c := a.Center
	height := a.HalfHeight / earthRadiusMeters / radiansPerDegree
	width := a.HalfWidth / earthRadiusMeters / math.Cos(radians(math.Abs(c.Latitude)+height)) / radiansPerDegree
	return rectangle{c.Longitude - width, c.Longitude + width, c.Latitude - height, c.Latitude + height}
}

// cellBits chooses how finely to divide the world map for a search, so that one grid cell is about as large as the
// search area. The result n stands for a grid of 2^n by 2^n cells.
func (a Area) cellBits() int {
	const halfEquatorMeters = 20037726.37
	radius := a.HalfWidth
	if a.IsBox {
		radius = math.Hypot(a.HalfWidth, a.HalfHeight)
	}
	// A client may send a radius of -0. Without math.Abs, the logarithm would then be NaN.
	bits := math.Ceil(math.Log2(halfEquatorMeters/math.Abs(radius))) - 1
	switch latitude := math.Abs(a.Center.Latitude); { // Use a coarser grid near the poles, where cells are narrower.
	case latitude > 80:
		bits -= 2
	case latitude > 66:
		bits--
	}
	return int(min(max(bits, 1), gridBits))
}
