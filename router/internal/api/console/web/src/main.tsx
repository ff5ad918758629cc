import { render } from "preact";
import "uplot/dist/uPlot.min.css";
import "./base.css";
import "./app.css";
import "./overview.css";
import "./map.css";
import "./keys.css";
import { App } from "./app";

render(<App />, document.body);
