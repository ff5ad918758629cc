package result

import (
	"time"

	"github.com/miruvor/miruvor/internal/version"
)

// Study is the report of an experiment that takes more than one load. It consists of tables and charts. The charts
// contain every measured point.
type Study struct {
	Format  int       `json:"format"`
	Version string    `json:"version"` // the version of miruload
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"` // the duration of the whole study
	Machine Machine   `json:"machine"`

	Title  string   `json:"title"`
	Intro  []string `json:"intro"` // what was done, a paragraph each
	Tables []Table  `json:"tables"`
	Charts []Chart  `json:"charts"`
}

// Stamp records which program made the study, on which machine, and the time from began until now.
func (s *Study) Stamp(began time.Time) {
	s.Format = Format
	s.Version = version.Release() + " " + version.Commit()
	s.Started = began.UTC().Truncate(time.Second)
	s.Seconds = time.Since(began).Seconds()
	s.Machine = ThisMachine()
}

// Table is a table as every report shows it.
type Table struct {
	Title  string     `json:"title"`
	Intro  string     `json:"intro,omitempty"`
	Header []string   `json:"header"`
	Rows   [][]string `json:"rows"`
	// Numbers is the column, counted from 0, where numbers begin.
	Numbers int `json:"numbers"`
}

// Chart is some lines in one frame.
type Chart struct {
	Title string `json:"title"`
	X     string `json:"x"`
	Y     string `json:"y"`
	// LogX and LogY select logarithmic axes. LogX puts ticks at the first line's points.
	LogX  bool     `json:"log_x,omitempty"`
	LogY  bool     `json:"log_y,omitempty"`
	Lines []Series `json:"lines"`
}

// Series is one line of a chart.
type Series struct {
	Name   string  `json:"name"`
	Points []Point `json:"points"`
}

// Point is one point of a line.
type Point struct {
	X float64 `json:"x"`
	Y float64 `json:"y"`
}

// Add appends a point to the named line. It creates the line if the chart has none of that name.
func (c *Chart) Add(line string, x, y float64) {
	for i := range c.Lines {
		if c.Lines[i].Name == line {
			c.Lines[i].Points = append(c.Lines[i].Points, Point{x, y})
			return
		}
	}
	c.Lines = append(c.Lines, Series{line, []Point{{x, y}}})
}
