package serving

var Served = served
