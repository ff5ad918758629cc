package overview

import (
	"errors"
	"fmt"
	"image/color"
	"io"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// These are the chart's dimensions, in points. The texts have spare room, because a browser may show them in a wider
// font.
const (
	chartWidth  = 620
	chartHeight = 340
	chartMargin = 14
	namesWidth  = 180
	rightMargin = 34
	barHeight   = 12
	textSize    = 10
	headingSize = 13
)

var (
	ourColour  = color.RGBA{G: 114, B: 178, A: 255}
	peerColour = color.Gray{Y: 165}
)

// SVG draws a bar chart of the CPU time of a put and of a get on each system. The chart also gives each system's
// throughput as text.
func SVG(out io.Writer, b *result.Bench) error {
	c := chart{plot: plot.New()}
	var setUp string
	for _, work := range works {
		c.addRow("CPU time of all servers per "+work+" (less is better)", headingSize)
		for _, s := range systems {
			if cell, ok := b.Cell(s.name, work, chartCallers); ok {
				c.addBar(s, cell)
				setUp = fmt.Sprintf("Three replicas, %d concurrent clients, values of %d B. Clients and servers share %s.",
					chartCallers, cell.Rounds[0].Load.ValueBytes, plural.Of(b.Machine.Cores, "core"))
			}
		}
		c.y -= 0.5
	}
	c.addRow(setUp, textSize)
	c.addRow("Miruvor and etcd sync each write. Redis does not: its failover can lose writes, and no quorum confirms its reads.", textSize)
	return c.write(out)
}

// chart is a plot of horizontal bars that is filled row by row, from the top.
type chart struct {
	plot *plot.Plot
	y    float64 // the position of the current row
	err  error   // err collects the errors from adding rows; chart.write returns them.
}

// addRow starts a new row of the chart, and writes the row's label at the left margin.
func (c *chart) addRow(text string, size vg.Length) {
	c.y--
	c.addText(text, size, 0, -namesWidth)
}

func (c *chart) addBar(s system, cell *result.Cell) {
	c.addRow(s.label, textSize)
	cpu, rate := cell.Of(result.CPUPerOp).Median, cell.Of(result.OpsPerSecond).Median
	bar, err := plotter.NewBarChart(plotter.Values{cpu}, barHeight)
	if err != nil {
		c.err = errors.Join(c.err, err)
		return
	}
	bar.Horizontal, bar.XMin, bar.Color = true, c.y, peerColour
	bar.LineStyle.Width = 0
	if s.ours {
		bar.Color = ourColour
	}
	c.plot.Add(bar)
	c.addText(fmt.Sprintf("%s us, at %s per second", rounded(cpu), rounded(rate)), textSize, cpu, textSize/2)
}

// addText writes a text in the current row. Its horizontal position is the value x on the X axis, shifted by "offset"
// points.
func (c *chart) addText(text string, size vg.Length, x float64, offset vg.Length) {
	label, err := plotter.NewLabels(plotter.XYLabels{XYs: plotter.XYs{{X: x, Y: c.y}}, Labels: []string{text}})
	if err != nil {
		c.err = errors.Join(c.err, err)
		return
	}
	label.TextStyle[0].Font = font.Font{Typeface: "Liberation", Variant: "Sans", Size: size}
	label.Offset = vg.Point{X: offset, Y: -size / 3}
	c.plot.Add(label)
}

func (c *chart) write(out io.Writer) error {
	if c.err != nil {
		return c.err
	}
	svg := vgsvg.New(chartWidth, chartHeight)
	canvas := draw.New(svg)
	canvas.SetColor(color.White) // Draw a white background, because the page around the image may be dark.
	canvas.Fill(canvas.Path())
	c.plot.HideAxes()
	c.plot.Draw(draw.Crop(canvas, chartMargin, -rightMargin, chartMargin, -chartMargin))
	var text strings.Builder
	if _, err := svg.WriteTo(&text); err != nil {
		return err
	}
	// Add fallback fonts. The plotting library names only Liberation Sans, which many machines lack. Arial and
	// Helvetica have the same widths.
	_, err := io.WriteString(out, strings.ReplaceAll(text.String(), "Liberation Sans", "Liberation Sans,Arial,Helvetica,sans-serif"))
	return err
}
