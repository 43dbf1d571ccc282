"""Drives the page to play with in headless Chromium, as somebody does who sees it for the first time.

usage: page.py PLAY.HTML REPORT.HTML...
"""

import json
import os
import pathlib
import re
import sys
import tempfile

from selenium import webdriver
from selenium.webdriver import ActionChains
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.ui import Select, WebDriverWait

# No wait is longer; none takes this long when all is well.
TIMEOUT_S = 60
# The delay that the replay must show, by the folder into which page.sh writes the experiment.
RECORDED_DELAYS = {"undelayed": "none", "own-delays": "of the file"}
QUIET = ["quic", "background-networking", "component-update", "sync", "gpu", "dev-shm-usage"]


def start_browser():
    options = webdriver.ChromeOptions()
    options.binary_location = "/usr/bin/chromium"
    arguments = ["--headless", "--no-first-run", "--window-size=1400,1200", f"--user-data-dir={tempfile.mkdtemp()}"]
    # Chromium has no sandbox for root.
    arguments += ["--no-sandbox"] if os.geteuid() == 0 else []
    for argument in arguments + [f"--disable-{what}" for what in QUIET]:
        options.add_argument(argument)
    options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
    return webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options)


class Page:
    """The page as a reader sees it."""

    def __init__(self, browser, url):
        self.browser = browser
        # An address that differs behind its # only would load nothing.
        browser.get("about:blank")
        browser.get(url)
        Select(self.one("#speed")).select_by_value("3")
        # Keys are for the page, not for the choice.
        browser.execute_script("document.activeElement.blur()")
        self.until("somebody has told somebody", lambda: "told" in self.outcome())

    def until(self, what, condition):
        message = f"waited in vain: {what}; the page says: {self.outcome()}"
        WebDriverWait(self.browser, TIMEOUT_S, 0.05).until(lambda _: condition(), message)

    def one(self, selector):
        return self.browser.find_element(By.CSS_SELECTOR, selector)

    def all(self, selector):
        return self.browser.find_elements(By.CSS_SELECTOR, selector)

    def outcome(self):
        return self.one("#outcome").text

    def end(self):
        self.until("all is over", lambda: self.one("#play").text == "Play")
        return self.outcome()

    def link(self):
        return self.browser.current_url

    def figures(self, name):
        def read(browser):
            panels = browser.execute_script("return [...document.querySelectorAll('.panel')].map(it => ({ ...it.dataset }))")
            # A new panel has no figures until it is drawn for the first time.
            return all(name in panel for panel in panels) and {panel["mode"]: int(panel[name]) for panel in panels}

        return WebDriverWait(self.browser, TIMEOUT_S, 0.05).until(read, f"waited in vain: the panels show {name}")

    def at(self, panel, member):
        """Where a member is, from the middle of its panel's view."""
        x, y = self.browser.execute_script("return page.scene.places.points[arguments[0] - 1]", member)
        scale = self.browser.execute_script("return page.panels[arguments[0]].scale", panel)
        return round((x - 320) * scale), round((y - 200) * scale)

    def view(self, panel):
        return self.all(".view")[panel]

    def click(self, panel, member):
        ActionChains(self.browser).move_to_element_with_offset(self.view(panel), *self.at(panel, member)).click().perform()

    def choose(self, words):
        button = next(button for button in self.all("#menu button") if button.text == words)
        button.click()

    def is_as_addressed(self):
        """Whether both clusters have done exactly what another one does that plays the address."""
        return self.browser.execute_script("""
            const plan = planText(readPlan(location.hash));
            return page.panels.every(({ stage, mode }) => {
                const again = new Stage(plan, mode);
                // On a busy machine the page's own may still be on its way there.
                for (const one of [stage, again]) while (one.advance(page.asked, 1e6) > 0);
                const isSame = again.hash() === stage.hash();
                again.close();
                return isSame;
            });""")

    def press(self, *keys):
        ActionChains(self.browser).send_keys(*keys).perform()


def took(outcome, mode):
    """Milliseconds of a mode that has told all, and its copies, with those that came later."""
    told = rf"{mode} \D*(?:\d+ in )?([\d.]+) (m?s) (?:with|and) (\d+) copies(?:, then (\d+) more)?"
    time, unit, copies, more = re.search(told, outcome).groups()
    return float(time) * (1 if unit == "ms" else 1000), int(copies) + int(more or 0)


def check_first_glance(page):
    outcome = page.end()
    matching, classic = took(outcome, "matching"), took(outcome, "classic")
    assert outcome.startswith("matching told all 16"), f"the winner comes first: {outcome}"
    assert matching[0] * 5 < classic[0] and matching[1] == 15 < classic[1] / 5, outcome
    assert len(page.all("#legend li")) == 4, "four things in the legend"


def check_kill_and_bring_back(page):
    page.click(1, 6)
    assert "Node6 heard after" in page.one("#menu p").text, page.one("#menu").text
    page.choose("Kill")
    page.until("its death is known", lambda: "Node6 died: after" in page.outcome())
    assert "told all 16" in page.outcome(), "what was finished before stays true"
    assert set(page.figures("running").values()) == {15}
    page.end()
    page.click(0, 6)
    page.choose("Start again")
    page.until("it runs", lambda: set(page.figures("running").values()) == {16})
    page.until("it hears again", lambda: page.figures("informed")["matching"] == 16)
    heard = page.browser.execute_script("return page.panels.map(({ film }) => film.scene().heard.length)")
    assert heard == [15, 15], f"who hears again is counted once: {heard}"


def check_cut_and_mend(page):
    page.one("#again").click()
    page.end()
    hand = ActionChains(page.browser).move_to_element_with_offset(page.view(0), 0, -150)
    hand.click_and_hold().move_by_offset(5, 300).release().perform()
    page.until("the cut is in the link", lambda: "part." in page.link())
    page.one("#write").click()
    page.until("half have it", lambda: all(informed > 1 for informed in page.figures("informed").values()))
    page.end()
    assert all(informed < 16 for informed in page.figures("informed").values()), page.outcome()
    page.one("#mend").click()
    page.until("matching repairs", lambda: page.figures("informed")["matching"] == 16)
    page.end()
    assert page.is_as_addressed(), page.link()


def check_link(page):
    """Somebody else sees the same."""
    seen, link = page.end(), page.link()
    again = Page(page.browser, link)
    assert again.end() == seen, f"{link}: {again.outcome()}, not {seen}"


def check_end(page):
    """An address ends alike for those who look on slowly and fast."""
    link = page.link().split("#")[0] + "#delay=uniform:5&interval=500&repeats=10&probe=10000&do=write.1@0,kill.2@3868"
    ends = set()
    for speed in ("3", "1"):
        again = Page(page.browser, link)
        Select(again.one("#speed")).select_by_value(speed)
        ends.add((again.end(), again.one("#clock").text))
    assert len(ends) == 1 and "all know" in ends.pop()[0], ends


def check_pause(page):
    again = Page(page.browser, page.link().split("#")[0] + "#do=write.1@0,pause.6@1000")
    assert "Node6 stands still: 15 others take it for dead." in again.end(), again.outcome()
    assert "takes somebody for dead" in again.one("#legend").text, again.one("#legend").text


def check_undo(page):
    before = page.link()
    page.press("u")
    page.until("one thing less", lambda: page.link().count("@") == before.count("@") - 1)
    page.end()
    before = page.link()
    page.one("#again").click()
    page.press("u")
    page.until("what was there before", lambda: page.link() == before)


def check_change_of_the_past(page):
    """What was planned for later is gone, from the address and from the clusters."""
    page = Page(page.browser, page.link().split("#")[0] + "#do=write.1@0,write.5@600000")
    page.one("#play").click()
    page.click(0, 3)
    page.choose("Kill")
    page.end()
    assert "write.5" not in page.link() and page.is_as_addressed(), page.link()


def check_nonsense(page):
    """An address that says nothing is told, and a cluster runs."""
    for nonsense in ("colour=red", "do=burn.1@0&%E0%A4%A", "nodes=12", "topology"):
        odd = Page(page.browser, f"{page.link().split('#')[0]}#{nonsense}")
        assert "cannot be played" in odd.one("#lead").text, odd.one("#lead").text
        assert Select(odd.one("#nodes")).first_selected_option.text == "16"
        odd.one("#write").click()
        odd.until("a message is written", lambda: odd.link().count("write.1@") == 2)
    odd.end()


def check_time(page):
    page.one("#again").click()
    page.end()
    slider = page.one("#time")
    slider.send_keys(Keys.HOME)
    page.until("back at the beginning", lambda: set(page.figures("informed").values()) == {1})
    page.one("#step").click()
    page.until("a step", lambda: sum(page.figures("copies").values()) > 0)
    slider.send_keys(Keys.END)
    page.until("at the end", lambda: set(page.figures("informed").values()) == {16})


def check_steps(page):
    """Each step changes what the panels show, also across the silent seconds after a death, until the run is over."""
    address = page.link()
    run = Page(page.browser, address.split("#")[0] + "#nodes=4&do=write.1@0,kill.2@3000")
    run.one("#time").send_keys(Keys.HOME)
    step_once = """
        const frames = async (count) => { while (count--) await new Promise(requestAnimationFrame); };
        const texts = () => [...document.querySelectorAll(".state, #outcome")].map((it) => it.textContent);
        const shown = () => JSON.stringify([texts(), page.panels.map(({ film }) => film.mournersOf(1))]);
        await frames(1);
        const before = shown();
        $("step").click();
        for (let waited = 0; waited < 300 && shown() === before; waited += 1) await frames(1);
        return shown() !== before;"""
    while "all know" not in run.outcome():
        assert page.browser.execute_script(step_once), f"a step has changed nothing: {run.outcome()}"
    Page(page.browser, address)


def check_cut_without_link(page):
    """A cut between the two ends of a bus is drawn, and the page explains why messages pass a cut."""
    address = page.link()
    red_dots_between_the_ends = """
        const { ground, scale } = page.panels[0];
        const { points } = page.scene.places;
        const [x, y] = [0, 1].map((axis) => ((points[0][axis] + points.at(-1)[axis]) / 2) * scale * devicePixelRatio);
        const { data } = ground.getImageData(x - 8, y - 2, 16, 4);
        return data.filter((red, i) => i % 4 === 0 && data[i + 3] > 100 && red > data[i + 1] + 80 && red > data[i + 2] + 80).length;"""
    bus = Page(page.browser, address.split("#")[0] + "#topology=bus&do=cut.1.16@0,cut.8.9@0,write.1@0")
    assert "told all 16" in bus.end()
    assert page.browser.execute_script(red_dots_between_the_ends) > 0, "the cut is not drawn"
    assert "any member can reach any other" in bus.one("#stage").text
    Page(page.browser, address)


def check_adjusted_settings(page):
    """If one setting forces another one to change, the page says so."""
    Select(page.one("#topology")).select_by_value("full")
    Select(page.one("#nodes")).select_by_value("128")
    assert "at most 64 members, so the network is now a hypercube" in page.one("#stage").text
    Select(page.one("#topology")).select_by_value("full")
    assert "so there are now 64" in page.one("#adjusted").text
    Select(page.one("#nodes")).select_by_value("16")
    assert page.one("#adjusted").text == ""
    Select(page.one("#topology")).select_by_value("hypercube")


def check_keyboard(page):
    page.browser.execute_script("arguments[0].focus()", page.view(1))
    page.press(Keys.ARROW_RIGHT, Keys.ARROW_RIGHT)
    label = page.view(1).get_attribute("aria-label")
    page.until("a member is chosen", lambda: "Node" in page.view(1).get_attribute("aria-label"))
    page.press(Keys.ENTER)
    assert page.one("#menu").is_displayed(), label
    page.press(Keys.ESCAPE)
    assert not page.one("#menu").is_displayed()
    page.one("#cut").send_keys(Keys.ENTER)
    page.browser.execute_script("arguments[0].focus()", page.view(1))
    page.press(Keys.ENTER, Keys.ARROW_RIGHT, Keys.ENTER)
    page.until("a line is cut", lambda: "cut." in page.link())


def check_networks(page):
    for value in ("ring", "bus", "full", "map"):
        Select(page.one("#topology")).select_by_value(value)
        page.until(f"{value} runs", lambda: page.link().count("@") == 1 and "told all" in page.end())
    Select(page.one("#topology")).select_by_value("hypercube")
    Select(page.one("#loss")).select_by_value("0.2")
    page.until("losses are in the link", lambda: "loss.0.2" in page.link())
    Select(page.one("#topology")).select_by_value("ring")
    assert "loss=0.2" in page.link(), f"another network loses as much: {page.link()}"


def check_guide(page):
    """It shows all its pictures, and what was there before comes back in each way."""
    own = page.link()
    page.one("#guide").click()
    while page.one("#walk-next").is_displayed():
        page.until("a picture runs", lambda: "told" in page.outcome())
        page.one("#walk-next").click()
    page.one("#walk-end").click()
    assert not page.one("#walk").is_displayed() and page.link() == own, "the reader goes on with the own network"
    for leave in (page.one("#walk-end").click, page.browser.back):
        page.one("#guide").click()
        page.one("#walk-next").click()
        # Also after the reader has changed a picture on the way.
        page.one("#write").click()
        page.one("#walk-next").click()
        assert page.link() != own
        leave()
        page.until("the own run is back", lambda: page.link() == own and not page.one("#walk").is_displayed())
    # A reader who has changed nothing keeps the last picture.
    fresh = Page(page.browser, own.split("#")[0])
    fresh.one("#guide").click()
    while fresh.one("#walk-next").is_displayed():
        fresh.one("#walk-next").click()
    fresh.one("#walk-end").click()
    assert "nodes=32" in fresh.link(), fresh.link()
    Page(page.browser, own)


def check_menu_in_window(page):
    """The box of a member lies inside the window, wherever the member is."""
    open_at = """
        const [x, y] = [arguments[0] * innerWidth, arguments[1] * innerHeight];
        openMenu(page.panels[0], 0, scrollX + x, scrollY + y);
        const { left, top, right, bottom } = $("menu").getBoundingClientRect();
        closeMenu();
        return [left, top, innerWidth - right, innerHeight - bottom];"""
    for scrolled in (0, 300):
        page.browser.execute_script("scrollTo(0, arguments[0])", scrolled)
        for corner in ((0, 0), (1, 0), (0.5, 0.5), (0, 0.97), (1, 1)):
            margins = page.browser.execute_script(open_at, *corner)
            assert min(margins) >= 0, f"at {corner}, scrolled by {scrolled}: {margins}"
    page.browser.execute_script("scrollTo(0, 0)")


def check_mine(page):
    page.one("#mine summary").click()
    for name, value in (("nodes", "8"), ("loss", "0.7")):
        page.one(f"#mine input[name={name}]").clear()
        page.one(f"#mine input[name={name}]").send_keys(value)
    page.one("#mine-form button").click()
    page.until("the runs end", lambda: re.search("Medians|cannot", page.one("#mine-state").text))
    assert "Medians" in page.one("#mine-state").text, page.one("#mine-state").text
    rows = [[cell.text for cell in row.find_elements(By.CSS_SELECTOR, "td")] for row in page.all("#mine-table tbody tr")]
    assert len(rows) == 2 and all(cell and cell != "some never" for row in rows for cell in row), rows


def check_phone(page):
    """Nothing is wider than the screen, members have numbers, and nothing moves when more is told or somebody cuts."""
    metrics = {"width": 390, "height": 844, "deviceScaleFactor": 2, "mobile": True}
    page.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    ask = page.browser.execute_script
    phone = Page(page.browser, page.link().split("#")[0] + "#do=write.1@0,kill.6@1000")
    assert ask("return document.documentElement.scrollWidth") <= 390
    assert phone.one("#outcome").rect["y"] < 200
    assert ask("return page.panels[0].size(page.scene.places) * page.panels[0].scale > NUMBERED_LEAST")
    check_menu_in_window(phone)
    before = phone.one("#controls").rect
    phone.until("a death is told", lambda: "Node6 died: after" in phone.end())
    assert phone.one("#controls").rect == before, "the page jumps"
    phone.one("#cut").click()
    title = ask("scrollTo(0, 0); const { x, y } = document.querySelector('.panel h2').getBoundingClientRect(); return [x + 150, y + 5]")
    touch = lambda kind, *points: page.browser.execute_cdp_cmd("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})
    touch("touchStart", {"x": title[0], "y": title[1]})
    for down in range(20, 281, 20):
        touch("touchMove", {"x": title[0], "y": title[1] + down})
    touch("touchEnd")
    phone.until("the network is cut", lambda: "part." in phone.link())
    assert ask("return scrollY") == 0, "the page scrolls"
    page.browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def check_recorded(page):
    """A report begins with what was recorded, and the same network runs once somebody does something."""
    networks = Select(page.one("#recorded")).options
    assert len(networks) > 1, "something is recorded"
    nodes = page.figures("running")
    outcome = page.end()
    assert "told" in outcome and len(nodes) == len(page.all(".panel")), outcome
    rows = {row.text for row in page.all("tbody th[scope='row']")}
    assert rows >= set(nodes), f"the tables have every mode: {rows}"
    for network in networks[:-1]:
        network.click()
        page.end()
    page.one("#write").click()
    page.until("it runs", lambda: "write." in page.link() and set(page.figures("informed")) == {"classic", "matching"})
    page.end()


def check_link_to_recording(page):
    """A copied link opens the chosen recording, whose settings show the delay of the experiment."""
    recorded = Select(page.one("#recorded"))
    recorded.select_by_index(len(recorded.options) - 2)
    chosen = recorded.first_selected_option.text
    page.one("#share").click()
    again = Page(page.browser, page.link())
    assert Select(again.one("#recorded")).first_selected_option.text == chosen, again.link()
    if delay := RECORDED_DELAYS.get(again.link().split("/")[-2]):
        assert Select(again.one("#delay")).first_selected_option.text == delay


def check_loads_nothing(page):
    messages = [json.loads(entry["message"])["message"] for entry in page.browser.get_log("performance")]
    asked = [message["params"] for message in messages if message["method"] == "Network.requestWillBeSent"]
    # The browser's first tab is a page of its own.
    ours = [asked["request"]["url"] for asked in asked if asked["documentURL"].startswith("file:")]
    assert ours and all(url.startswith("file:") and ".html" in url for url in ours), f"asked for: {ours}"
    complaints = page.browser.get_log("browser")
    assert complaints == [], f"the console says: {complaints}"


PLAY = [
    check_first_glance,
    check_kill_and_bring_back,
    check_cut_and_mend,
    check_link,
    check_end,
    check_pause,
    check_undo,
    check_change_of_the_past,
    check_nonsense,
    check_time,
    check_steps,
    check_cut_without_link,
    check_keyboard,
    check_adjusted_settings,
    check_networks,
    check_guide,
    check_mine,
    check_phone,
    check_loads_nothing,
]


def drive(path, checks):
    browser = start_browser()
    try:
        page = Page(browser, path.resolve().as_uri())
        print(f"{path}: {path.stat().st_size} bytes", flush=True)
        for check in checks:
            check(page)
            print(f"  {check.__name__.removeprefix('check_').replace('_', ' ')}: ok", flush=True)
    finally:
        browser.quit()


def check_first_screen(browser: webdriver.Chrome, *selectors: str) -> None:
    """The first element of each selector is wholly visible without scrolling."""
    for selector in selectors:
        box = browser.find_element(By.CSS_SELECTOR, selector).rect
        assert box["y"] + box["height"] <= browser.execute_script("return innerHeight"), (selector, box)


def drive_comparison(path):
    """The page of a comparison answers its questions, and fits a desktop and a phone. Only its table may scroll."""
    browser = start_browser()
    try:
        for width, side_by_side in ((1280, True), (390, False)):
            metrics = {"width": width, "height": 844, "deviceScaleFactor": 1, "mobile": not side_by_side}
            browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
            browser.get(path.resolve().as_uri())
            check_first_screen(browser, "#overview > p", "#overview .panel")
            headline = browser.find_element(By.CSS_SELECTOR, "#overview > p").text
            assert headline.startswith("The default relays instead of classic gossip: "), headline
            answers = browser.find_element(By.ID, "answers").text
            for question in ("What does matching gain?", "What does forwarding at once gain?", "How sure is that?"):
                assert question in answers, answers
            classic, matching, *_ = (figure.rect for figure in browser.find_elements(By.CSS_SELECTOR, "figure svg"))
            assert abs(classic["width"] - matching["width"]) < 1 and classic["width"] > 300, (classic, matching)
            assert (classic["y"] == matching["y"]) == side_by_side, (classic, matching)
            for grid in browser.find_elements(By.CLASS_NAME, "cards"):
                tops = [card.rect["y"] for card in grid.find_elements(By.XPATH, "*")]
                assert not side_by_side or len(set(tops[-2:])) <= 1, f"a card stands alone in its row: {tops}"
            too_wide = browser.execute_script("""
                const boxes = document.querySelectorAll("html, .panel, p, li, td, th, .bar span");
                return [...boxes].filter((box) => box.scrollWidth > box.clientWidth + 1).map((box) => box.outerHTML.slice(0, 200));""")
            assert not too_wide and browser.execute_script("return innerWidth") == width, f"{width} pixels: {too_wide}"
        complaints = browser.get_log("browser")
        assert complaints == [], f"the console says: {complaints}"
        print(f"{path}: {path.stat().st_size} bytes, ok", flush=True)
    finally:
        browser.quit()


def drive_suite(path):
    """The first screen of the suite's page has the verdicts for each topology and a plot, on a desktop and on a phone."""
    browser = start_browser()
    try:
        for width in (1200, 390):
            metrics = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": width == 390}
            browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
            browser.get(path.resolve().as_uri())
            cards = browser.find_elements(By.CSS_SELECTOR, "#verdicts .panel")[:3]
            for topology, card in zip(("hypercube", "bus", "ring"), cards, strict=True):
                assert all(word in card.text for word in (topology, "faster", "cheaper")), card.text
            lines = browser.find_elements(By.CSS_SELECTOR, "#overview li")
            for topology, line in zip(("hypercube", "bus", "ring"), lines, strict=True):
                assert all(word in line.text for word in (topology, "time", "copies between quarters")), line.text
            check_first_screen(browser, "#overview", "figure")
            assert len(browser.find_elements(By.CSS_SELECTOR, "figure svg")) == 3 * 3
            assert browser.execute_script("return document.documentElement.scrollWidth") <= width
        print(f"{path}: {path.stat().st_size} bytes, ok", flush=True)
    finally:
        browser.quit()


if __name__ == "__main__":
    play, *reports = map(pathlib.Path, sys.argv[1:])
    drive(play, PLAY)
    for report in reports:
        if 'id="answers"' in report.read_text():
            drive_comparison(report)
        elif 'id="verdicts"' in report.read_text():
            drive_suite(report)
        else:
            drive(report, [check_recorded, check_link_to_recording, check_loads_nothing])
