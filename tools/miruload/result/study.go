package result

import (
	"time"

	"github.com/miruvor/miruvor/internal/version"
)

// Study is the report of a benchmark that consists of several measurements, such as `miruload failover`. It has
// tables and charts. The charts contain every measured point.
type Study struct {
	Format  int       `json:"format"`
	Version string    `json:"version"` // the version of miruload
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"` // the duration of the whole study
	Machine Machine   `json:"machine"`

	Title  string   `json:"title"`
	Intro  []string `json:"intro"` // paragraphs that say what was measured
	Tables []Table  `json:"tables"`
	Charts []Chart  `json:"charts"`
}

// Stamp records the version of miruload, the machine, and the study's start and duration. The argument is the time at
// which the study started.
func (s *Study) Stamp(began time.Time) {
	s.Format = Format
	s.Version = version.Release() + " " + version.Commit()
	s.Started = began.UTC().Truncate(time.Second)
	s.Seconds = time.Since(began).Seconds()
	s.Machine = ThisMachine()
}

// Table is a table of a study's report, independent of the output format.
type Table struct {
	Title  string     `json:"title"`
	Intro  string     `json:"intro,omitempty"`
	Header []string   `json:"header"`
	Rows   [][]string `json:"rows"`
	// Numbers is the index of the first numeric column. The columns before it hold labels.
	Numbers int `json:"numbers"`
}

// Chart is a line chart with one or more lines.
type Chart struct {
	Title string `json:"title"`
	X     string `json:"x"`
	Y     string `json:"y"`
	// LogX and LogY select logarithmic axes. A logarithmic X axis has a tick at each point of the chart's first line.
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
