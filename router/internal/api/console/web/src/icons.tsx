const circle = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18z";

const paths = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  map: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  events: "M4 6h1M9 6h11M4 12h1M9 12h11M4 18h1M9 18h11",
  load: "M5 20V12M12 20V4M19 20v-11",
  keys: "M8 11a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zM11.3 12.3 20 4M16.5 7.5l3 3",
  good: `${circle}M8 12.5l2.8 2.8L16 9.5`,
  info: `${circle}M12 7.5V12l3 2`,
  warn: "M12 4 2.8 20h18.4zM12 10.5v4M12 17.3v.2",
  bad: `${circle}M9 9l6 6M15 9l-6 6`,
  shield: "M12 3 5 6v6c0 4.5 3 7.5 7 9 4-1.5 7-4.5 7-9V6z",
  theme: `${circle}M12 3v18M12 8h5M12 12h8M12 16h5`,
  close: "M6 6l12 12M18 6 6 18",
  search: "M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM16 16l4.5 4.5",
  watch:
    "M2.5 12S6 5.5 12 5.5 21.5 12 21.5 12 18 18.5 12 18.5 2.5 12 2.5 12zM12 9.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5z",
  plus: "M12 5v14M5 12h14",
  logout: "M10 4H5v16h5M10 12h10M16 8l4 4-4 4",
};

export type IconName = keyof typeof paths;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  );
}
