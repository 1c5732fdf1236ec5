package traffic

import (
	"math"
	"time"
)

const (
	// Buckets is the size of a Histogram, which reaches to about four minutes.
	Buckets    = 80
	firstBound = 250 * time.Microsecond
	// bucketsPerDoubling keeps the middle of a bucket within 9 % of all times in it.
	bucketsPerDoubling = 4
)

// Histogram counts response times. Unlike percentiles, the histograms of several hosts or minutes can be added up. It is stored.
type Histogram [Buckets]uint64

// BucketOf returns the index of a Histogram that counts a time.
func BucketOf(took time.Duration) int {
	doublings := math.Log2(float64(max(took, firstBound)) / float64(firstBound))
	return min(int(doublings*bucketsPerDoubling), Buckets-1)
}

// Add adds the counts of another histogram.
func (h *Histogram) Add(other *Histogram) {
	for i := range h {
		h[i] += other[i]
	}
}

// Quantile returns the time that a share of the responses has kept to, or 0 if there were none.
func (h *Histogram) Quantile(share float64) time.Duration {
	var total, seen uint64
	for _, count := range h {
		total += count
	}
	for i, count := range h {
		seen += count
		if count > 0 && float64(seen) >= share*float64(total) {
			middle := float64(i) + 0.5
			return time.Duration(float64(firstBound) * math.Exp2(middle/bucketsPerDoubling))
		}
	}
	return 0
}
