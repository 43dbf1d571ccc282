// Where members stand, in a drawing of 640 by 400.

const [WIDTH, HEIGHT, MARGIN] = [640, 400, 26];
/** More of them are drawn as a sunflower, whose middle is the first writer. */
const APART_MAX = 130;
/** Height of a city's name. */
const CITY_LETTERS = 11;
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));

/** The places of a plan's members; `links` has both ends of each link. */
function placesOf(plan, links) {
  if (plan.delay === "regions") return onMap(plan.nodes);
  if (plan.nodes > APART_MAX) return sunflower(plan.nodes, links);
  if (plan.topology === "hypercube") return lens(plan.nodes);
  return circle(plan.nodes, plan.topology === "bus" ? 1.5 : 0);
}

function place(points, spacing, cities = []) {
  return { points, radius: Math.min(15, 0.42 * spacing), spacing, cities };
}

/** Clockwise from the top, where a line of members has a gap. */
function circle(nodes, gap) {
  const points = Array.from({ length: nodes }, (_, node) => {
    const angle = (2 * Math.PI * (node + gap / 2)) / (nodes - 1 + Math.max(1, gap));
    return [WIDTH / 2 + (WIDTH / 2 - MARGIN) * Math.sin(angle), HEIGHT / 2 - (HEIGHT / 2 - MARGIN) * Math.cos(angle)];
  });
  return place(points, closest(points));
}

/** A column for each distance from the first member. */
function lens(nodes) {
  const dim = Math.log2(nodes);
  const columns = Array.from({ length: dim + 1 }, () => []);
  for (let node = 0; node < nodes; node += 1) columns[ones(corner(dim, node))].push(node);
  const across = (WIDTH - 2 * MARGIN) / dim;
  const down = Math.min(across, (HEIGHT - 2 * MARGIN) / (Math.max(...columns.map((column) => column.length)) - 1 || 1));
  const points = [];
  columns.forEach((column, distance) => {
    column.sort((a, b) => corner(dim, a) - corner(dim, b));
    column.forEach((node, row) => {
      points[node] = [MARGIN + across * distance, HEIGHT / 2 + down * (row - (column.length - 1) / 2)];
    });
  });
  return place(points, down);
}

/** The corner of the cube that a member is: they are numbered through rings of four, 00, 01, 11, 10. */
function corner(dim, node) {
  let [found, rest, shift] = [node & dim & 1, node >> (dim & 1), dim & 1];
  for (; rest > 0; rest >>= 2, shift += 2) found |= ((rest & 3) ^ ((rest & 3) >> 1)) << shift;
  return found;
}

function ones(number) {
  return number === 0 ? 0 : (number & 1) + ones(number >> 1);
}

/** From the first member outwards, by distance along the links. */
function sunflower(nodes, links) {
  const ends = Array.from({ length: nodes }, () => []);
  for (let i = 0; i < links.length; i += 2) {
    ends[links[i]].push(links[i + 1]);
    ends[links[i + 1]].push(links[i]);
  }
  const order = [0];
  const isIn = new Uint8Array(nodes);
  isIn[0] = 1;
  for (let i = 0; i < order.length || order.length < nodes; i += 1) {
    const near = i < order.length ? ends[order[i]] : [isIn.indexOf(0)];
    for (const node of near) {
      if (!isIn[node]) order.push(node);
      isIn[node] = 1;
    }
  }
  const points = [];
  const spread = (HEIGHT / 2 - MARGIN / 2) / Math.sqrt(nodes);
  order.forEach((node, rank) => {
    const [angle, away] = [GOLDEN_ANGLE * rank, spread * Math.sqrt(rank + 0.5)];
    points[node] = [WIDTH / 2 + 1.5 * away * Math.cos(angle), HEIGHT / 2 + away * Math.sin(angle)];
  });
  return place(points, 1.7 * spread);
}

/** Around their cities, on a map without coasts. Cities move apart until members and names have room. */
function onMap(nodes) {
  const cities = citiesOf(nodes).map((city) => ({ ...city, x: MARGIN + ((city.longitude + 125) / 280) * (WIDTH - 2 * MARGIN), y: MARGIN + ((62 - city.latitude) / 98) * (HEIGHT - 2 * MARGIN) }));
  const spread = Math.min(7, 22 / Math.sqrt(Math.max(...cities.map((city) => city.nodes))));
  const reach = (city) => spread * (Math.sqrt(city.nodes) + 0.6);
  const boxes = cities.filter((city) => city.nodes > 0).map((city) => ({
    city,
    half: [Math.max(reach(city), (city.name.length * CITY_LETTERS) / 3.6) + 2, reach(city) + CITY_LETTERS / 2 + 1],
  }));
  pushApart(boxes);
  const points = boxes.flatMap(({ city }) =>
    Array.from({ length: city.nodes }, (_, node) => {
      const [angle, away] = [GOLDEN_ANGLE * node, city.nodes > 1 ? spread * Math.sqrt(node + 0.5) : 0];
      return [city.x + away * Math.cos(angle), city.y - CITY_LETTERS / 2 + away * Math.sin(angle)];
    }),
  );
  const names = boxes.map(({ city, half }) => ({ name: city.name, x: city.x, y: city.y + half[1] - 2 }));
  return place(points, 1.7 * spread, names);
}

/** Moves what overlaps, a little at a time and the shorter way, and keeps all on the map. */
function pushApart(boxes) {
  for (let round = 0; round < 300; round += 1) {
    boxes.forEach((a, index) => {
      for (const b of boxes.slice(index + 1)) {
        const [dx, dy] = [b.city.x - a.city.x, b.city.y - a.city.y];
        const [overX, overY] = [a.half[0] + b.half[0] - Math.abs(dx), a.half[1] + b.half[1] - Math.abs(dy)];
        if (overX <= 0 || overY <= 0) continue;
        const [axis, by] = overX < overY ? ["x", (Math.sign(dx) || 1) * overX] : ["y", (Math.sign(dy) || 1) * overY];
        a.city[axis] -= by * 0.3;
        b.city[axis] += by * 0.3;
      }
    });
    for (const { city, half } of boxes) {
      city.x = Math.min(WIDTH - half[0], Math.max(half[0], city.x));
      city.y = Math.min(HEIGHT - half[1], Math.max(half[1], city.y));
    }
  }
}

function closest(points) {
  let least = Infinity;
  points.forEach(([x, y], index) => {
    const [ahead, behind] = points[(index + 1) % points.length];
    least = Math.min(least, Math.hypot(x - ahead, y - behind));
  });
  return least;
}
