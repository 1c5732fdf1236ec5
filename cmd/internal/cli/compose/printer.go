package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// maxLine is how much of a line is held back while its end has not come.
const maxLine = 1 << 20

// palette has docker compose's colours for replicas, as SGR parameters.
var palette = []string{"36", "33", "32", "35", "34", "36;1", "33;1", "32;1", "35;1", "34;1"}

// printer writes the lines of many replicas, each whole and behind its replica's name.
type printer struct {
	out      io.Writer
	o        logsOptions
	coloured bool

	width   int
	colours map[string]string
	begun   map[string]api.LogLine // lines whose end has not come, by replica
	text    []byte                 // the memory of the line that is written
}

func newPrinter(out io.Writer, o logsOptions, coloured bool) *printer {
	return &printer{out: out, o: o, coloured: coloured, colours: map[string]string{}, begun: map[string]api.LogLine{}}
}

// makeRoom widens the prefixes for a name.
func (p *printer) makeRoom(name string) { p.width = max(p.width, len(name)+1) }

func (p *printer) print(name string, line api.LogLine) error {
	if line.Exited != nil {
		err := p.end(name)
		_, printErr := fmt.Fprintln(p.out, p.paint(name, fmt.Sprintf("%s exited with code %d", name, *line.Exited)))
		return errors.Join(err, printErr)
	}

	if first, ok := p.begun[name]; ok {
		line.Time, line.Text = first.Time, append(first.Text, line.Text...)
	}
	if !bytes.HasSuffix(line.Text, []byte("\n")) && len(line.Text) < maxLine {
		p.begun[name] = line
		return nil
	}
	return p.write(name, line)
}

// end writes a replica's line, if it has begun one.
func (p *printer) end(name string) error {
	line, ok := p.begun[name]
	if !ok {
		return nil
	}
	return p.write(name, line)
}

// write writes a whole line, including what the replica has begun.
func (p *printer) write(name string, line api.LogLine) error {
	delete(p.begun, name)
	p.makeRoom(name)

	p.text = p.text[:0]
	if !p.o.noPrefix {
		p.text = append(p.text, p.paint(name, name+strings.Repeat(" ", p.width-len(name))+" | ")...)
	}
	if p.o.timestamps {
		p.text = append(append(p.text, line.Time...), ' ')
	}
	p.text = append(append(p.text, bytes.TrimSuffix(line.Text, []byte("\n"))...), '\n')

	_, err := p.out.Write(p.text)
	return err
}

// flush writes the lines that have no end.
func (p *printer) flush() (err error) {
	for _, name := range slices.Sorted(maps.Keys(p.begun)) {
		err = errors.Join(err, p.end(name))
	}
	return err
}

func (p *printer) paint(name, text string) string {
	if !p.coloured {
		return text
	}

	if p.colours[name] == "" {
		p.colours[name] = palette[len(p.colours)%len(palette)]
	}
	return "\x1b[" + p.colours[name] + "m" + text + "\x1b[0m"
}
