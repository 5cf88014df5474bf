package main

import (
	"fmt"
	"math"
	"strings"
)

const (
	chartWidth, rowHeight = 900, 28
	top, bottom           = 44, 30
	// The bars lie between barsLeft and barsRight, and their figures need figureWidth beside them.
	barsLeft, barsRight, figureWidth = 495, 895, 40

	winColor, lossColor = "#0b6e99", "#d98c21"
)

// chart draws a bar from 1 to the ratio of each row. The scale is logarithmic, so that half the rate looks as
// large as twice the rate.
func (all results) chart() string {
	least, most := -1.0, 1.0 // powers of two
	for _, r := range allRows {
		if ratio := all.ratio(r); ratio > 0 {
			least = min(least, math.Floor(math.Log2(ratio)))
			most = max(most, math.Ceil(math.Log2(ratio)))
		}
	}
	x := func(ratio float64) float64 {
		return barsLeft + figureWidth + (math.Log2(ratio)-least)/(most-least)*(barsRight-barsLeft-2*figureWidth)
	}

	var b strings.Builder
	end := top + len(allRows)*rowHeight
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="12">`+"\n",
		chartWidth, end+bottom)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="white"/>`+"\n", chartWidth, end+bottom)
	b.WriteString(`<text x="10" y="24" font-size="14" font-weight="bold">Shoal's rate as a multiple of its peer's</text>` + "\n")
	for power := least; power <= most; power++ {
		ratio, color := math.Exp2(power), "#dddddd"
		if power == 0 {
			color = "#333333"
		}
		fmt.Fprintf(&b, `<rect x="%.1f" y="%d" width="1" height="%d" fill="%s"/>`, x(ratio), top, end-top, color)
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="middle">%g</text>`+"\n", x(ratio), end+18, ratio)
	}
	for i, r := range allRows {
		drawRow(&b, r, all.ratio(r), top+i*rowHeight, x)
	}
	return b.String() + "</svg>\n"
}

func drawRow(b *strings.Builder, r row, ratio float64, y int, x func(ratio float64) float64) {
	client := strings.NewReplacer("`", "", ", defaults", "").Replace(clientNames[r.System])
	fmt.Fprintf(b, `<text x="10" y="%d">%s</text>`, y+18, r.title)
	fmt.Fprintf(b, `<text x="265" y="%d" font-size="10" fill="#555555">%s ÷ %s</text>`+"\n",
		y+18, client, peerNames[r.peer.System])
	if ratio == 0 {
		return
	}
	color, figureAt, anchor := winColor, x(ratio)+5, "start"
	if ratio < 1 {
		color, figureAt, anchor = lossColor, x(ratio)-5, "end"
	}
	fmt.Fprintf(b, `<rect x="%.1f" y="%d" width="%.1f" height="18" fill="%s"/>`,
		min(x(1), x(ratio)), y+5, math.Abs(x(ratio)-x(1)), color)
	fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="%s">%.2f</text>`+"\n", figureAt, y+18, anchor, ratio)
}
