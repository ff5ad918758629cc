package collection

var sortedSetLayout = layout{}
