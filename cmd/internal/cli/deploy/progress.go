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

// progress displays a rollout, in which the cluster applies a deploy service by service. On a terminal each service has
// a live line, which is redrawn in place. Otherwise each change of a service's status is printed as a new line.
type progress struct {
	out, err io.Writer
	paint    func(color, text string) string
	size     func() (height, width uint) // the terminal's size; nil if there are no live lines

	lines         []*progressLine
	drawn         []string // the live lines that are on the screen
	warningsShown int
	switchShown   bool
	rollingBack   bool
}

// progressLine is the state of one service, during either the rollout or its rollback.
type progressLine struct {
	api.ServiceProgress
	began        time.Time
	elapsed      time.Duration
	failureShown bool
	statusSince  time.Time
	printed      string // the last status that got a line of its own
}

// routineDelay is how long a routine status must last to get a line of its own.
const routineDelay = 20 * time.Second

func newProgress(c *console.Console, plain bool) *progress {
	p := &progress{out: c.Out, err: c.Err, paint: c.Paint}
	_, width := c.Out.GetTtySize()
	canRedraw := width > 0 && os.Getenv("TERM") != "dumb"
	if canRedraw && !plain {
		p.size = c.Out.GetTtySize
	}
	return p
}

// show displays the latest state of a rollout.
func (p *progress) show(rollout *api.StackRollout, now time.Time) {
	if !p.rollingBack {
		p.update(rollout.Services, now)
	}

	for p.warningsShown < len(rollout.Warnings) {
		if warning := rollout.Warnings[p.warningsShown]; !slices.Contains(rollout.DataWarnings, warning) { // RolloutError has those
			p.printAbove(p.err, "WARNING: "+console.Printable(warning)+"\n")
		}
		p.warningsShown++
	}

	if rollout.Switched && !p.switchShown {
		p.switchShown = true
		p.printAbove(p.out, "Visitors get the new version. Watching it for failures\n")
	}

	hasRollback := rollout.State == api.ReleaseRollingBack || rollout.State == api.ReleaseRolledBack || rollout.UndoError != ""
	if hasRollback && !p.rollingBack {
		// Leave the rollout's lines on the screen, and start new lines below them.
		p.rollingBack = true
		p.lines = nil
		p.drawn = nil
		fmt.Fprintln(p.out, "Rolling back")
	}
	if p.rollingBack {
		p.update(rollout.Undone, now)
	}
}

func (p *progress) update(services []api.ServiceProgress, now time.Time) {
	for _, state := range services {
		line := p.lineFor(state)
		if line == nil {
			continue
		}

		state.Status = console.Printable(state.Status) // the status may quote a host's error
		if state.Status != line.Status {
			line.statusSince = now
		}
		isWorthLine := state.Status != "" && (!state.Routine || now.Sub(line.statusSince) >= routineDelay)
		if p.size == nil && isWorthLine && state.Status != line.printed {
			line.printed = state.Status
			fmt.Fprintf(p.out, "%s: %s\n", state.Service, state.Status)
		}
		line.update(state, now)

		if hasFailedReplica(state) && !line.failureShown {
			line.failureShown = true
			p.printAbove(p.err, fmt.Sprintf("A replica of %s failed on %s: %s\n%s",
				state.Service, state.Failure.Host, console.Printable(state.Failure.Why), failure.Log(state.Failure.Log)))
		}
	}
	p.draw()
}

// lineFor finds or adds a service's line. It returns nil for an unchanged service that has had nothing to report.
func (p *progress) lineFor(state api.ServiceProgress) *progressLine {
	for _, line := range p.lines {
		if line.Service == state.Service {
			return line
		}
	}
	if state.Action == api.ActionKeep && (state.Done || state.Status == "") {
		return nil
	}

	line := &progressLine{}
	p.lines = append(p.lines, line)
	return line
}

// update stores a service's state. The elapsed time runs from the start of the service's step until it is done or fails.
func (l *progressLine) update(state api.ServiceProgress, now time.Time) {
	if state.Begun && l.began.IsZero() {
		l.began = now
	}
	if state.Begun && !l.Done && l.Failure == nil {
		l.elapsed = now.Sub(l.began)
	}
	l.ServiceProgress = state
}

// printAbove prints permanent text, and redraws the live lines below the text.
func (p *progress) printAbove(w io.Writer, text string) {
	fmt.Fprint(p.out, eraseLines(len(p.drawn)))
	p.drawn = nil
	fmt.Fprint(w, text)
	p.draw()
}

// eraseLines returns the ANSI sequence that moves the cursor up by some lines and clears the screen from there.
func eraseLines(lines int) string {
	if lines == 0 {
		return ""
	}
	return fmt.Sprintf("\x1b[%dF\x1b[J", lines)
}

// draw redraws the live lines if they have changed.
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

// render formats the live lines so that they fit the terminal. A line that wraps or scrolls away could not be redrawn.
func (p *progress) render(height, width int) (rendered []string) {
	visible := slices.Clone(p.lines)
	for len(visible) >= max(height, 2) {
		// Hide the first finished service, or else the first service.
		i := max(slices.IndexFunc(visible, func(l *progressLine) bool { return l.Done }), 0)
		visible = slices.Delete(visible, i, i+1)
	}

	nameWidth := 0
	for _, line := range visible {
		nameWidth = max(nameWidth, len(line.Service))
	}
	for _, line := range visible {
		rendered = append(rendered, p.renderLine(line, nameWidth, width))
	}
	return rendered
}

func (p *progress) renderLine(line *progressLine, nameWidth, width int) string {
	mark := " "
	if line.Failure != nil {
		mark = p.paint(console.Red, "✘")
	} else if line.Done {
		mark = p.paint(console.Green, "✔")
	}
	elapsed := ""
	if line.Begun {
		elapsed = fmt.Sprintf("%.1fs", line.elapsed.Seconds())
	}

	status := strings.Join(strings.Fields(line.Status), " ")
	text := []rune(fmt.Sprintf("%-*s %7s  %s", nameWidth, line.Service, elapsed, status))
	if maxLen := max(width-4, 1); len(text) > maxLen {
		text = append(text[:maxLen-1], '…')
	}
	return " " + mark + " " + strings.TrimRight(string(text), " ") + "\n"
}
