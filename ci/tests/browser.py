"""Opens the manual's site in Chromium, and searches it as a newcomer would: browser.py FOLDER"""

import functools
import http.server
import os
import shutil
import sys
import threading
from collections.abc import Iterator

from selenium import webdriver
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.ui import WebDriverWait

# The words that a reader types, and the page with the answer.
SEARCHES = {
    "first job": "first-job",
    "will my job gain": "noise",
    "InfiniBand GPU": "limits",
    "which layout": "overview",
    "job slower": "slower",
    "batch script": "first-job",
    "kernel update": "install",
    "hooks kernel changes": "module",
    "do I need corectl": "overview",
    "can a user harm the node": "sharing",
}
# A reader looks at so many results.
FIRST_RESULTS = 5
TIMEOUT_SECONDS = 120
OFFLINE = "--disable-background-networking --disable-component-update --disable-sync --disable-quic"


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def start_browser() -> webdriver.Chrome:
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium") or sys.exit("chromium is not in PATH")
    for word in f"--headless --disable-gpu --no-first-run --window-size=1280,900 {OFFLINE}".split():
        options.add_argument(word)
    # Chromium refuses to run as root with its sandbox.
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")
    driver = shutil.which("chromedriver") or sys.exit("chromedriver is not in PATH")
    return webdriver.Chrome(service=Service(driver), options=options)


def search(browser: webdriver.Chrome, words: str) -> list[str]:
    """Types the words into the page's search box, and returns the addresses of the first results."""
    browser.find_element(By.CSS_SELECTOR, "#rtd-search-form input").send_keys(words, Keys.ENTER)
    wait = WebDriverWait(browser, TIMEOUT_SECONDS)
    wait.until(lambda _: browser.find_elements(By.CSS_SELECTOR, "#mkdocs-search-results > *"))
    links = browser.find_elements(By.CSS_SELECTOR, "#mkdocs-search-results h3 a")
    return [link.get_attribute("href") for link in links[:FIRST_RESULTS]]


def checks(browser: webdriver.Chrome, home: str) -> Iterator[tuple[str, bool, object]]:
    """Each check has its name, its result, and what the browser has shown."""
    browser.get(home)
    widths = browser.execute_script("return Array.from(document.images, image => image.naturalWidth)")
    yield "the first page shows its pictures", bool(widths) and all(widths), widths
    loaded = browser.execute_script("return performance.getEntriesByType('resource').map(entry => entry.name)")
    yield "it loads nothing from another server", all(name.startswith(home) for name in loaded), loaded
    browser.find_element(By.CSS_SELECTOR, ".wy-menu").find_element(By.LINK_TEXT, "A first job").click()
    blocks = [block.text for block in browser.find_elements(By.CSS_SELECTOR, "pre code")]
    yield "the menu leads to a batch script", any("#SBATCH" in block for block in blocks), blocks
    for words, page in SEARCHES.items():
        browser.get(home)
        found = search(browser, words)
        is_found = any(address.startswith(f"{home}docs/{page}.html") for address in found)
        yield f"a search for '{words}' finds {page}", is_found, found
    browser.get(home)
    found = search(browser, "xylophone")
    yield "a search for a foreign word finds nothing", not found, found


def main() -> None:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(QuietHandler, directory=sys.argv[1]))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    count = 0
    with start_browser() as browser:
        for name, is_right, seen in checks(browser, f"http://127.0.0.1:{server.server_port}/"):
            print(f"ok {name}" if is_right else f"# {seen}\nnot ok {name}")
            count += 1
    print(f"1..{count}")


main()
