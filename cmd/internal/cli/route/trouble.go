package route

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// maxNamed is how many subjects a sentence names.
const maxNamed = 3

// sentences collects what is wrong. Subjects of which the same is said share a sentence.
type sentences struct {
	order    []sentence
	subjects map[sentence][]string
}

// sentence is what stands before and after the subjects.
type sentence struct{ before, after string }

func (s *sentences) add(before, subject, after string) {
	key := sentence{before, after}
	known, said := s.subjects[key]
	if !said {
		s.order = append(s.order, key)
	}
	if !slices.Contains(known, subject) {
		s.subjects[key] = append(known, subject)
	}
}

// troubles says why routes do not answer everywhere, or soon will not.
func troubles(all []api.RouteStatus, now time.Time) (out []string) {
	s := sentences{subjects: map[sentence][]string{}}
	for _, r := range all {
		if r.Shadowed != "" {
			s.add("Service "+r.Service+" gets no requests for ", r.Name(),
				", because "+r.Shadowed+" has the same route: remove one with `minictl service update --route-rm`")
			continue
		}

		if r.Maintenance {
			s.add("In maintenance: ", r.Name(), ". `minictl route maintenance "+problem.Argument(api.Route{Host: r.Host}.Name())+" off` ends that")
		}
		if r.DNSTrouble != "" {
			s.add("DNS of ", r.Host, ": "+r.DNSTrouble)
		}
		s.addCertificate(r, now)
		if r.Deaf > 0 {
			s.add(fmt.Sprintf("Service %s does not listen on port %d, the target of ", r.Service, r.Port), r.Name(),
				": `minictl service ps --no-trunc "+r.Service+"` says where it does")
		} else if r.Port != 0 && r.Ready == 0 {
			s.add("No replica is ready for ", r.Name(), ": see `minictl service ps "+r.Service+"`")
		}
		if len(r.Answering)+len(r.Silent) == 0 {
			s.add("No host answers for ", r.Name(), ", because all are opted out or are workers: run `"+api.ServeCommand("NODE")+"`")
		}
		for _, host := range slices.Sorted(maps.Keys(r.Silent)) {
			s.add("No answer on ", host, ": "+r.Silent[host])
		}
	}

	for _, key := range s.order {
		out = append(out, key.before+Some(s.subjects[key])+strings.TrimSuffix(key.after, ".")+".")
	}
	return out
}

func (s *sentences) addCertificate(r api.RouteStatus, now time.Time) {
	c := r.Certificate
	if c == nil {
		return
	}

	why := ": " + strings.TrimSuffix(c.Error, ".")
	if c.Next.After(now) {
		why += ". The next attempt is in " + strings.ToLower(units.HumanDuration(c.Next.Sub(now)))
	}

	switch {
	case c.Error != "" && c.Serial == "":
		s.add("No certificate for ", r.Host, why)
	case c.Error != "":
		s.add("No new certificate for ", r.Host, why)
	case c.Serial == "":
		s.add("No certificate yet for ", r.Host, ": it is on its way, and `minictl route ls` shows when it is there")
	case c.NotAfter.Before(now):
		s.add("The certificate has expired for ", r.Host, ": see `minictl doctor "+r.Host+"`")
	}
}

// Some lists the first few names, and counts the others.
func Some(names []string) string {
	if len(names) > maxNamed+1 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
