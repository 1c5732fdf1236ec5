package daily

import (
	"errors"
	"fmt"
	"slices"

	"github.com/minictl/minictl/testing/bench/report"
	"github.com/minictl/minictl/testing/lab"
)

// tenfold is the factor between a part's two sizes.
const tenfold = 10

// Options say how much of a part is measured.
type Options struct {
	Seed       uint64
	Rounds     int
	Usual      bool // measure the usual size
	Tenfold    bool
	Interfaces []Interface
	Peers      bool // also measure Docker or the part's tool

	Log       func(text string)
	Interrupt <-chan struct{}
}

// Measure runs a part, and adds its rows to the table. After a failure, the table has what was timed until then.
func Measure(part Part, opts Options, table *Table) error {
	results := &partResults{part: part, samples: map[sampleKey]*samples{}}
	table.parts = append(table.parts, results)

	for _, size := range part.sizes(opts) {
		for round := range opts.Rounds {
			err := report.Rounds(1, part.sides(opts), func(sd side) error {
				program := &lab.Program{Log: opts.Log, Interrupt: opts.Interrupt}
				err := program.Run(func() error {
					s := newSession(program, results, sd, size, opts.Seed+uint64(round))
					if sd.engine == NoEngine {
						part.Tool.Run(s)
					} else {
						part.Run(s)
					}
					return nil
				})
				if err != nil {
					return fmt.Errorf("%s through %s, size %d: %w", sd.engine, sd.via, size, err)
				}
				return interrupted(opts.Interrupt)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func interrupted(interrupt <-chan struct{}) error {
	select {
	case <-interrupt:
		return errInterrupted
	default:
		return nil
	}
}

var errInterrupted = errors.New("interrupted")

func (p Part) sizes(opts Options) (sizes []int) {
	if opts.Usual {
		sizes = append(sizes, p.Usual)
	}
	if opts.Tenfold && p.Usual > 0 {
		sizes = append(sizes, tenfold*p.Usual)
	}
	return sizes
}

// sides returns minictl through each chosen interface, and their peers.
func (p Part) sides(opts Options) (sides []side) {
	for _, via := range p.Interfaces {
		if !slices.Contains(opts.Interfaces, via) {
			continue
		}

		sides = append(sides, side{engine: Minictl, via: via})
		if peer := p.peerOf(via); opts.Peers && !p.HasNoPeer && !slices.Contains(sides, peer) {
			sides = append(sides, peer)
		}
	}
	return sides
}
