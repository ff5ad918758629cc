package collection

var setLayout = layout{}
