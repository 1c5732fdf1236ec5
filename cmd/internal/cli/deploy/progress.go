package deploy

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
)

// progress shows a rollout: on a terminal as one live line for each service, and otherwise as a line for each change.
type progress struct {
	out, err io.Writer
	paint    func(color, text string) string
	size     func() (height, width uint) // nil for plain lines

	lines         []*progressLine
	drawn         []string // the live lines that are on the screen
	warningsShown int
	rollingBack   bool
}

// progressLine is one service in one direction of a rollout.
type progressLine struct {
	api.ServiceProgress
	began        time.Time
	elapsed      time.Duration
	failureShown bool // its failure
}

func newProgress(c *console.Console, plain bool) *progress {
	p := &progress{out: c.Out, err: c.Err, paint: c.Paint}
	if _, width := c.Out.GetTtySize(); !plain && width > 0 && os.Getenv("TERM") != "dumb" {
		p.size = c.Out.GetTtySize
	}
	return p
}

func (p *progress) show(r *api.StackRollout, now time.Time) {
	if !p.rollingBack {
		p.update(r.Services, now)
	}

	for ; p.warningsShown < len(r.Warnings); p.warningsShown++ {
		p.printAbove(func() { fmt.Fprintln(p.err, "WARNING:", console.Printable(r.Warnings[p.warningsShown])) })
	}

	if back := r.State == api.ReleaseRollingBack || r.State == api.ReleaseRolledBack || r.UndoError != ""; back && !p.rollingBack {
		p.rollingBack, p.lines, p.drawn = true, nil, nil
		fmt.Fprintln(p.out, "Rolling back")
	}
	if p.rollingBack {
		p.update(r.Undone, now)
	}
}

func (p *progress) update(services []api.ServiceProgress, now time.Time) {
	for _, v := range services {
		i := slices.IndexFunc(p.lines, func(l *progressLine) bool { return l.Service == v.Service })
		if i < 0 && v.Action == api.ActionKeep && (v.Done || v.Status == "") {
			continue
		}
		if i < 0 {
			i, p.lines = len(p.lines), append(p.lines, &progressLine{})
		}

		l := p.lines[i]
		v.Status = console.Printable(v.Status) // it may quote a health check
		if p.size == nil && v.Status != l.Status && v.Status != "" {
			fmt.Fprintf(p.out, "%s: %s\n", v.Service, v.Status)
		}
		l.update(v, now)

		if f := v.Failure; f != nil && f.Host != "" && !l.failureShown {
			l.failureShown = true
			p.printAbove(func() {
				fmt.Fprintf(p.err, "A replica of %s failed on %s: %s\n%s", v.Service, f.Host, console.Printable(f.Why), failure.Log(f.Log))
			})
		}
	}
	p.draw()
}

// update notes a service's state. Its time runs from its turn until it is done.
func (l *progressLine) update(v api.ServiceProgress, now time.Time) {
	if v.Begun && l.began.IsZero() {
		l.began = now
	}
	if v.Begun && !l.Done && l.Failure == nil {
		l.elapsed = now.Sub(l.began)
	}
	l.ServiceProgress = v
}

// printAbove prints text that stays, in the place of the live lines.
func (p *progress) printAbove(write func()) {
	fmt.Fprint(p.out, eraseLines(len(p.drawn)))
	p.drawn = nil
	write()
	p.draw()
}

// eraseLines returns the sequence that clears the last lines.
func eraseLines(lines int) string {
	if lines == 0 {
		return ""
	}
	return fmt.Sprintf("\x1b[%dF\x1b[J", lines)
}

// draw writes the live lines anew, if they have changed.
func (p *progress) draw() {
	if p.size == nil {
		return
	}

	height, width := p.size()
	if next := p.render(int(height), int(width)); !slices.Equal(next, p.drawn) {
		fmt.Fprint(p.out, eraseLines(len(p.drawn))+strings.Join(next, ""))
		p.drawn = next
	}
}

// render returns the live lines. The cursor cannot go back to one that has wrapped or left the screen, so they are cut, and
// those that are done make room.
func (p *progress) render(height, width int) (out []string) {
	shown, names := slices.Clone(p.lines), 0
	for len(shown) >= max(height, 2) {
		i := max(slices.IndexFunc(shown, func(l *progressLine) bool { return l.Done }), 0)
		shown = slices.Delete(shown, i, i+1)
	}
	for _, l := range shown {
		names = max(names, len(l.Service))
	}

	for _, l := range shown {
		mark, elapsed := " ", ""
		if l.Failure != nil {
			mark = p.paint(console.Red, "✘")
		} else if l.Done {
			mark = p.paint(console.Green, "✔")
		}
		if l.Begun {
			elapsed = fmt.Sprintf("%.1fs", l.elapsed.Seconds())
		}

		text := []rune(fmt.Sprintf("%-*s %7s  %s", names, l.Service, elapsed, strings.Join(strings.Fields(l.Status), " ")))
		if room := max(width-4, 1); len(text) > room {
			text = append(text[:room-1], '…')
		}
		out = append(out, " "+mark+" "+strings.TrimRight(string(text), " ")+"\n")
	}
	return out
}
