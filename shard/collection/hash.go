package collection

var hashLayout = layout{}
