package daily

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTableJudgesEachSizeAndTheGrowth(t *testing.T) {
	part := Part{Usual: 20, Unit: "images", Interfaces: AllInterfaces()}
	results := &partResults{part: part, samples: map[sampleKey]*samples{}}
	row := Row{Title: "rmi", Target: 0.7}
	add := func(engine Engine, via Interface, usual, large time.Duration) {
		results.add(row, side{engine, via}, 20, Cost{Wall: usual * time.Second, CPU: time.Second})
		results.add(row, side{engine, via}, 200, Cost{Wall: large * time.Second, CPU: time.Second})
	}
	add(Docker, CLI, 2, 20)
	add(Minictl, CLI, 1, 10)
	add(Minictl, DockerClient, 1, 15)

	got := strings.Split(strings.TrimSpace(Table{parts: []*partResults{results}}.String()), "\n")[2:]
	want := []string{
		"| rmi | cli | 20 / 200 images | 1.000 / 10.000 | Docker 26 | 2.000 / 20.000 | 0.50 / 0.50 | 1.00 / 1.00 | 10.0 | ≤ 0.7: met |",
		"| rmi | docker | 20 / 200 images | 1.000 / 15.000 | Docker 26 | 2.000 / 20.000 | 0.50 / 0.75 | 1.00 / 1.00 | " +
			"15.0: **missed** | ≤ 0.7: **missed** |",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestBothLocalInterfacesShareOnePeer(t *testing.T) {
	got := Part{Interfaces: AllInterfaces()}.sides(Options{Interfaces: AllInterfaces(), Peers: true})
	want := []side{{Minictl, CLI}, {Docker, CLI}, {Minictl, DockerClient}, {Minictl, SSH}, {Docker, SSH}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
