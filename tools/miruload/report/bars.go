package report

import (
	"fmt"
	"html"
	"io"
	"strings"
)

// Bars is a chart of horizontal bars in groups. All bars have one scale, which begins at zero.
type Bars struct {
	Title, Subtitle, Footnote string
	Groups                    []BarGroup
}

// BarGroup is some bars under a heading.
type BarGroup struct {
	Name string
	Bars []Bar
}

// Bar has its name on the left, and its figure and remark at its end.
type Bar struct {
	Name, Figure, Remark string
	Length               float64
	Marked               bool // drawn in colour, not in grey
}

// The layout, in pixels.
const (
	barsWidth  = 800
	barsMargin = 20
	barsLeft   = 250
	longestBar = 350
	barsLine   = 24
)

// barsStyle paints a background, because an image cannot know the colour of the page around it.
const barsStyle = `text{font:13px -apple-system,"Segoe UI",Helvetica,Arial,sans-serif;fill:#1f2328}
.title{font-size:16px}.title,.strong{font-weight:600}.faint{fill:#59636e}
.card{fill:#fff;stroke:#d1d9e0}.bar{fill:#9ba4ae}.marked{fill:#0072b2}
@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.faint{fill:#9ba4ae}
.card{fill:#0d1117;stroke:#3d444d}.bar{fill:#656c76}.marked{fill:#56b4e9}}`

// SVG writes the chart as a file that needs no other.
func (c Bars) SVG(out io.Writer) error {
	var body strings.Builder
	y := barsMargin / 2
	line := func(class, text string) {
		y += barsLine
		fmt.Fprintf(&body, "<text x='%d' y='%d' class='%s'>%s</text>\n", barsMargin, y, class, html.EscapeString(text))
	}
	line("title", c.Title)
	line("faint", c.Subtitle)
	scale := c.scale()
	for _, g := range c.Groups {
		y += barsLine / 3
		line("strong", g.Name)
		for _, b := range g.Bars {
			line("name", b.Name)
			b.draw(&body, y, scale)
		}
	}
	y += barsLine / 2
	line("faint", c.Footnote)
	height := y + barsMargin
	_, err := fmt.Fprintf(out, `<svg xmlns='http://www.w3.org/2000/svg' width='%[1]d' height='%[2]d' viewBox='0 0 %[1]d %[2]d' role='img'>
<title>%[3]s</title>
<style>%[4]s</style>
<rect x='0.5' y='0.5' width='%[5]d' height='%[6]d' rx='6' class='card'/>
%[7]s</svg>
`, barsWidth, height, html.EscapeString(c.Title), barsStyle, barsWidth-1, height-1, body.String())
	return err
}

// scale is the pixels per unit of length.
func (c Bars) scale() float64 {
	longest := 0.0
	for _, g := range c.Groups {
		for _, b := range g.Bars {
			longest = max(longest, b.Length)
		}
	}
	if longest == 0 {
		return 0
	}
	return longestBar / longest
}

func (b Bar) draw(out io.Writer, baseline int, scale float64) {
	class, width := "bar", b.Length*scale
	if b.Marked {
		class = "marked"
	}
	fmt.Fprintf(out, "<rect x='%d' y='%d' width='%.1f' height='16' rx='2' class='%s'/>\n", barsLeft, baseline-13, width, class)
	fmt.Fprintf(out, "<text x='%.1f' y='%d'><tspan class='strong'>%s</tspan><tspan dx='10' class='faint'>%s</tspan></text>\n",
		barsLeft+width+8, baseline, html.EscapeString(b.Figure), html.EscapeString(b.Remark))
}
