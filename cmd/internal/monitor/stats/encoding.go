package stats

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// A frame holds the measurements of one period, as one sample for each host, service and HTTP route. A sample has the
// number of minutes that it covers, and a gauge for each metric. A route's sample also has a histogram of its response
// times, which is made of buckets.

// An encoded frame is its samples, one after the other. A sample consists of:
//
//	its kind, as an index of kinds; the length of its name; the name
//	the minutes; the OOM kills
//	the sum and the peak of each gauge
//	for a route, the count and the index of each used bucket, and then the count 0
//
// Sums and peaks are little-endian float32, and all other numbers are varints. The format is stored, and sent between hosts.

var kinds = []api.StatsKind{api.StatsHost, api.StatsService, api.StatsRoute}

// maxValue is above all real values, and keeps any number of sums finite.
const maxValue = 1 << 60

// encode returns at most limit bytes. If not all fits, it keeps the hosts, the largest services and the busiest routes.
func (f frame) encode(limit int) (encoded []byte) {
	byKind := map[api.StatsKind][]*sample{}
	for _, s := range f {
		byKind[s.kind] = append(byKind[s.kind], s)
	}
	services, routes := largestFirst(byKind[api.StatsService], memory), largestFirst(byKind[api.StatsRoute], requests)

	add := func(samples []*sample, limit int) (rest []*sample) {
		for i, s := range samples {
			longer := s.appendTo(encoded)
			if len(longer) > limit {
				return samples[i:]
			}
			encoded = longer
		}
		return nil
	}

	// Services first get only half of the space, so that they cannot crowd out the routes. Then they get any remainder.
	add(byKind[api.StatsHost], limit)
	services = add(services, limit/2)
	add(routes, limit)
	add(services, limit)
	return encoded
}

// largestFirst sorts samples in place, by the peak of the gauge with the index position.
func largestFirst(samples []*sample, position int) []*sample {
	slices.SortFunc(samples, func(a, b *sample) int {
		return cmp.Or(cmp.Compare(b.gauges[position].peak, a.gauges[position].peak), cmp.Compare(a.name, b.name))
	})
	return samples
}

func (s *sample) appendTo(b []byte) []byte {
	// The indexes of kinds and buckets are below 128, so a plain byte is their varint.
	b = append(b, byte(slices.Index(kinds, s.kind)))
	b = binary.AppendUvarint(b, uint64(len(s.name)))
	b = append(b, s.name...)
	b = binary.AppendUvarint(b, s.minutes)
	b = binary.AppendUvarint(b, s.oomKills)
	for i := range s.kind.Metrics() {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(s.gauges[i].sum)))
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(s.gauges[i].peak)))
	}
	if s.kind != api.StatsRoute {
		return b
	}

	for bucket, count := range s.times {
		if count > 0 {
			b = append(binary.AppendUvarint(b, count), byte(bucket))
		}
	}
	return append(b, 0)
}

// decode calls visit for each sample, up to the first invalid one. The sample is valid only during that call.
func decode(encoded []byte, visit func(*sample)) {
	d := decoder{rest: encoded}
	text := string(encoded) // one allocation for all names
	var s sample
	var times traffic.Histogram

	for len(d.rest) > 0 {
		s = sample{times: &times}
		s.kind = kinds[d.index(len(kinds))]
		length := d.index(len(d.rest))
		start := len(encoded) - len(d.rest)
		s.name = text[start : start+len(d.take(length))]
		s.minutes = d.number()
		s.oomKills = d.number()
		for i := range s.kind.Metrics() {
			s.gauges[i].sum = d.float()
			s.gauges[i].peak = d.float()
		}

		if s.kind == api.StatsRoute {
			times = traffic.Histogram{}
			for count := d.number(); count > 0; count = d.number() {
				times[d.index(traffic.Buckets)] = min(count, math.MaxUint32)
			}
		}
		if d.hasFailed {
			return
		}
		visit(&s)
	}
}

// decoder reads the fields of an encoded frame. After the first invalid field, all reads return zero.
type decoder struct {
	rest      []byte
	hasFailed bool
}

func (d *decoder) fail() { *d = decoder{hasFailed: true} }

func (d *decoder) take(n int) []byte {
	if n > len(d.rest) {
		d.fail()
		return nil
	}
	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) number() uint64 {
	value, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.take(size)
	return value
}

// index reads a number that must be below limit.
func (d *decoder) index(limit int) int {
	value := d.number()
	if value >= uint64(limit) {
		d.fail()
		return 0
	}
	return int(value)
}

func (d *decoder) float() float64 {
	const size = 4
	bits := d.take(size)
	if d.hasFailed {
		return 0
	}
	value := float64(math.Float32frombits(binary.LittleEndian.Uint32(bits)))
	if math.IsNaN(value) || value < 0 {
		return 0
	}
	return min(value, maxValue)
}
