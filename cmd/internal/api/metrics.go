package api

// Metric is a metric that the engine exports.
type Metric struct {
	Name, Help string
	Counter    bool // a counter, reset by a daemon restart; otherwise a gauge
	Samples    []Sample
}

// Sample is one value of a Metric. Label and Of are the name and value of its optional label.
type Sample struct {
	Label, Of string
	Value     uint64
}
