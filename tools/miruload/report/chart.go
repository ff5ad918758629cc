package report

import (
	"bytes"
	"fmt"
	"html/template"
	"image/color"
	"math"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// chart is a line chart with one or more lines.
type chart struct {
	title, x, y string
	logX, logY  bool
	// If "tail" is true, the chart shows tail latency. Its X axis then has the percentiles 90, 99 and 99.9 at equal
	// distances.
	tail  bool
	lines []line
}

type line struct {
	name   string
	points plotter.XYs
}

const (
	chartWidth  = 17 * vg.Centimeter
	chartHeight = 9 * vg.Centimeter
)

// palette holds the colours of a chart's lines. It follows the Okabe-Ito palette, which suits colour-blind readers.
var palette = []color.RGBA{
	{R: 0, G: 114, B: 178, A: 255},
	{R: 213, G: 94, B: 0, A: 255},
	{R: 0, G: 158, B: 115, A: 255},
	{R: 204, G: 121, B: 167, A: 255},
	{R: 230, G: 159, B: 0, A: 255},
	{R: 86, G: 180, B: 233, A: 255},
	{R: 80, G: 80, B: 80, A: 255},
}

func colour(line int) color.RGBA { return palette[line%len(palette)] }

// dashes returns the dash pattern for the line with the given index, so that lines of the same colour can be told
// apart. Lines are solid in the first pass through the palette, and dashed in the second. Each further pass adds one
// dot between the dashes.
func dashes(line int) []vg.Length {
	pass := line / len(palette)
	if pass == 0 {
		return nil
	}
	return append([]vg.Length{6, 3}, slices.Repeat([]vg.Length{1, 3}, pass-1)...)
}

// svg draws the chart as inline SVG. The HTML page adds the title and the legend outside the image, so that they
// cover no data.
func (c chart) svg() (template.HTML, error) {
	p := plot.New()
	p.X.Label.Text, p.Y.Label.Text = c.x, c.y
	p.Y.Min = 0
	if c.logY {
		p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(latencyTicks)
		// A logarithmic axis cannot start at 0. Start from infinity, which p.Add below lowers to the smallest Y
		// value.
		p.Y.Min = math.Inf(1)
	}
	if c.logX {
		p.X.Scale, p.X.Tick.Marker = plot.LogScale{}, plot.ConstantTicks(pointTicks(c.lines))
		p.X.Min = math.Inf(1)
	}
	if c.tail {
		p.X.Tick.Marker = plot.TickerFunc(tailTicks)
	}
	p.Add(plotter.NewGrid())
	for i, l := range c.lines {
		drawn, err := plotter.NewLine(l.points)
		if err != nil {
			return "", fmt.Errorf("chart %q: %w", c.title, err)
		}
		drawn.Color, drawn.Dashes, drawn.Width = colour(i), dashes(i), vg.Points(1.5)
		p.Add(drawn)
	}
	for _, axis := range []*plot.Axis{&p.X, &p.Y} {
		// If all points have the same value on an axis, widen the axis, which would otherwise have no length.
		if axis.Min == axis.Max && axis.Min > 0 {
			axis.Min, axis.Max = axis.Min/2, axis.Max*2
		}
	}
	plain(p)
	canvas := vgsvg.New(chartWidth, chartHeight)
	p.Draw(draw.New(canvas))
	var out bytes.Buffer
	if _, err := canvas.WriteTo(&out); err != nil {
		return "", err
	}
	// Cut off the XML header, because the SVG will be embedded in HTML.
	svg := out.Bytes()[bytes.Index(out.Bytes(), []byte("<svg")):]
	return template.HTML(svg), nil // safe as HTML, because the plotting library escapes all text
}

// plain gives the axis labels a small sans-serif font, to match the HTML page.
func plain(p *plot.Plot) {
	for _, style := range []*text.Style{
		&p.X.Label.TextStyle, &p.Y.Label.TextStyle,
		&p.X.Tick.Label, &p.Y.Tick.Label,
	} {
		style.Font.Variant = "Sans"
		style.Font.Size = vg.Points(9)
	}
}

// tailOf maps a percentile to an axis that stretches the tail: 90 % is 1, 99 % is 2, and 99.9 % is 3.
func tailOf(percent float64) float64 { return -math.Log10(1 - percent/100) }

func tailTicks(_, last float64) []plot.Tick {
	ticks := []plot.Tick{{Value: 0, Label: "0 %"}, {Value: tailOf(50), Label: "50 %"}}
	for _, label := range []string{"90 %", "99 %", "99.9 %", "99.99 %", "99.999 %"} {
		at := float64(len(ticks) - 1)
		if at <= last {
			ticks = append(ticks, plot.Tick{Value: at, Label: label})
		}
	}
	return ticks
}

// latencyTicks returns the ticks for a logarithmic axis of milliseconds: 0.5, 1, 2, 5, 10, 20 and so on.
func latencyTicks(first, last float64) []plot.Tick {
	var ticks []plot.Tick
	for power := math.Floor(math.Log10(first)); power <= math.Log10(last); power++ {
		for _, step := range []float64{1, 2, 5} {
			at := step * math.Pow(10, power)
			if at >= first && at <= last {
				ticks = append(ticks, plot.Tick{Value: at, Label: strconv.FormatFloat(at, 'g', 3, 64)})
			}
		}
	}
	return ticks
}

// pointTicks returns ticks for a chart's X axis, one at each data point. It uses only the points of lines[0].
func pointTicks(lines []line) (ticks []plot.Tick) {
	for _, p := range lines[0].points {
		ticks = append(ticks, plot.Tick{Value: p.X, Label: strconv.FormatFloat(p.X, 'f', -1, 64)})
	}
	return ticks
}

// percentileLine returns the chart line that shows a run's latency by percentile.
func percentileLine(name string, r *result.Run) line {
	l := line{name: name}
	for _, p := range r.Percentiles {
		if p.Percent < 100 {
			l.points = append(l.points, plotter.XY{X: tailOf(p.Percent), Y: millis(p.Micros)})
		}
	}
	return l
}

// latencyLine plots one latency figure of a run over time. The callback selects the figure. Intervals without any
// response get no point.
func latencyLine(name string, r *result.Run, of func(result.Interval) int64) line {
	l := line{name: name}
	for _, i := range r.Timeline {
		if us := of(i); us > 0 {
			l.points = append(l.points, plotter.XY{X: i.Seconds, Y: millis(us)})
		}
	}
	return l
}

func throughputLine(r *result.Run) line {
	l := line{name: r.Load.Mix}
	for _, i := range r.Timeline {
		l.points = append(l.points, plotter.XY{X: i.Seconds, Y: i.OpsPerSecond})
	}
	return l
}

func millis(us int64) float64 { return float64(us) / 1e3 }
