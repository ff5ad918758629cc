package collection

var streamLayout = layout{}
