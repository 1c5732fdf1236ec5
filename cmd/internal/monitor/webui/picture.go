package webui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// A picture draws networks that share containers as a metro map. Each network is a line that starts at its name and
// stops at its containers, which are grouped by host. Unconnected networks get separate pictures, and so do those of
// a tangle with more lines than colours. A picture is as wide as a phone screen, and the page puts several side by side.
type picture struct {
	Height int
	Lines  []line
	Rows   []stop
}

// line is a network: from its name down to its last stop.
type line struct{ Color, X, From, To int }

// stop is a row of text, and the lines that it lies on.
type stop struct {
	Y     int
	Kind  string // net, host or box
	Class string // off, bad
	Text  string
	Note  string // at the right edge
	Title string // tooltip
	X     int    // of the text
	Dots  []dot
	Link  [2]int // from the first to the last dot, if there are several
}

// DotY returns the vertical position of the dots, level with the middle of the text.
func (s stop) DotY() int { return s.Y - 4 }

type dot struct{ Color, X int }

// Dimensions in view box units. The font is monospaced, so the width of a text can be computed.
const (
	width   = 360
	lane    = 14
	height  = 19
	letter  = 7.3 // at 12px
	small   = 6.1 // at 10px
	palette = 8
	crowd   = 60 // above this many containers, only counts are drawn
)

// member is a container with the networks that it is on.
type member struct {
	overview.Container
	nets []string
}

// group is a host's part of a picture.
type group struct {
	host    overview.Host
	members []member
}

// draw returns the pictures of all networks except those in skip.
func draw(v overview.View, skip map[string]bool) []picture {
	names := map[string]string{}
	notes := map[string]string{}
	parent := map[string]string{} // union-find over the networks that share containers
	var root func(id string) string
	root = func(id string) string {
		if parent[id] != id {
			parent[id] = root(parent[id])
		}
		return parent[id]
	}

	groups := make([]group, 0, len(v.Hosts))
	for _, h := range v.Hosts {
		g := group{host: h}
		for _, c := range h.Containers() {
			if stopped(c) {
				continue
			}

			m := member{Container: c}
			m.Name = shortName(c, h)
			for _, e := range c.Networks {
				if skip[e.Network] {
					continue
				}
				if _, known := parent[e.Network]; !known {
					parent[e.Network], names[e.Network], notes[e.Network] = e.Network, e.Name, "on "+h.Name
				}
				if len(m.nets) > 0 {
					parent[root(e.Network)] = root(m.nets[0])
				}
				m.nets = append(m.nets, e.Network)
			}

			if len(m.nets) > 0 {
				g.members = append(g.members, m)
			}
		}

		slices.SortFunc(g.members, func(a, b member) int { return byName(a.Name, b.Name) })
		groups = append(groups, g)
	}

	for _, n := range v.Networks {
		if _, used := parent[n.ID]; !used {
			continue
		}
		names[n.ID] = n.Name
		var note []string
		for _, c := range n.IPAM.Config {
			note = append(note, c.Subnet.String())
		}
		notes[n.ID] = strings.Join(note, " ")
	}

	together := map[string][]string{}
	for id := range parent {
		together[root(id)] = append(together[root(id)], id)
	}

	var out []picture
	order := func(a, b string) int { return cmp.Or(byName(names[a], names[b]), strings.Compare(a, b)) }
	for _, ids := range together {
		slices.SortFunc(ids, order)
	}

	for _, ids := range slices.SortedFunc(maps.Values(together), func(a, b []string) int { return order(a[0], b[0]) }) {
		lines := len(ids)
		if lines > palette { // as when a proxy's network ties all stacks together
			lines = 1
		}
		for part := range slices.Chunk(ids, lines) {
			out = append(out, drawOne(part, names, notes, only(part, groups)))
		}
	}
	return out
}

// only returns the groups as far as they are on the given networks.
func only(ids []string, groups []group) (out []group) {
	for _, g := range groups {
		var here []member
		for _, m := range g.members {
			m.nets = slices.DeleteFunc(slices.Clone(m.nets), func(id string) bool { return !slices.Contains(ids, id) })
			if len(m.nets) > 0 {
				here = append(here, m)
			}
		}

		if len(here) > 0 {
			out = append(out, group{g.host, here})
		}
	}
	return out
}

func drawOne(ids []string, names, notes map[string]string, groups []group) picture {
	var p picture
	x := map[string]int{} // by network: its line
	y := height - 4
	text := lane*len(ids) + 10
	add := func(s stop) {
		s.Y = y
		s.X = text
		s.fit()
		p.Rows = append(p.Rows, s)
		y += height
	}

	for i, id := range ids {
		x[id] = i
		p.Lines = append(p.Lines, line{Color: i % palette, X: laneX(i), From: y - 4, To: y - 4})
		add(stop{Kind: "net", Text: names[id], Note: notes[id], Title: names[id] + " " + notes[id], Dots: []dot{{i % palette, laneX(i)}}})
	}

	total := 0
	for _, g := range groups {
		total += len(g.members)
	}

	for _, g := range groups {
		y += height / 3
		head := stop{Kind: "host", Text: g.host.Name, Title: g.host.Name}
		gone := !g.host.Up() && !g.host.OnlyDaemon
		if gone {
			head.Class, head.Note = "bad", "down"
		}

		add(head)
		stops := each(g.members)
		if total > crowd {
			stops = counted(g.members)
		}

		for _, s := range stops {
			var lanes []int
			for _, id := range s.nets {
				lanes = append(lanes, x[id])
				p.Lines[x[id]].To = y - 4
			}
			slices.Sort(lanes)
			for _, i := range lanes {
				s.Dots = append(s.Dots, dot{i % palette, laneX(i)})
			}
			s.Link = [2]int{laneX(lanes[0]), laneX(lanes[len(lanes)-1])}
			if gone {
				s.Class = "off"
			}
			add(s.stop)
		}
	}

	p.Height = y - height/3
	return p
}

func laneX(i int) int { return 7 + i*lane }

// stopOn is a stop with its networks' IDs.
type stopOn struct {
	stop
	nets []string
}

// each returns one stop per container.
func each(members []member) []stopOn {
	var out []stopOn
	for _, m := range members {
		s := stopOn{stop{Kind: "box", Text: m.Name}, m.nets}
		title := []string{m.Name, image(m.Image)}
		for _, e := range m.Networks {
			if e.Address.IsValid() && slices.Contains(m.nets, e.Network) {
				title = append(title, e.Name+" "+e.Address.String())
				s.Note = e.Address.String()
			}
		}

		if len(m.nets) > 1 { // a single address would be ambiguous
			s.Note = ""
		}
		if m.Health == "unhealthy" || m.State == "restarting" {
			s.Class = "bad"
		}

		s.Title = strings.Join(title, "\n")
		out = append(out, s)
	}
	return out
}

// counted returns one stop for each group of containers that are on the same networks.
func counted(members []member) []stopOn {
	n := map[string]int{}
	var out []stopOn
	for _, m := range members {
		key := strings.Join(m.nets, " ")
		n[key]++
		if n[key] == 1 {
			out = append(out, stopOn{stop{Kind: "box", Text: key}, m.nets})
		}
	}

	for i := range out {
		if k := n[out[i].Text]; k == 1 {
			out[i].Text = "1 container"
		} else {
			out[i].Text = fmt.Sprintf("%d containers", k)
		}
	}
	return out
}

// fit truncates the text and the note so that they fit side by side.
func (s *stop) fit() {
	room := float64(width - s.X)
	s.Note = cut(s.Note, int(room*0.6/small))
	if s.Note != "" {
		room -= small*float64(columns(s.Note)) + letter
	}
	s.Text = cut(s.Text, int(room/letter))
}

// columns estimates the width of s in a monospaced font, where East Asian characters take two columns.
func columns(s string) (n int) {
	for _, r := range s {
		n++
		if r >= 0x1100 {
			n++
		}
	}
	return n
}

func cut(s string, room int) string {
	if columns(s) <= room {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if room -= columns(string(r)); room < 1 {
			break
		}
		b.WriteRune(r)
	}
	return b.String() + "…"
}
